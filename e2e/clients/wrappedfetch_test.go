package clients

import (
	"net/http/httptest"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A program that wraps fetch leaves a silent connection to a server that offers HTTP/2.
func TestWrappedFetchFailsOver(t *testing.T) {
	tier.Need(t, tier.CI, "it starts a process")
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	openFixtures(t, gateway)
	server := httptest.NewUnstartedServer(web.Handler(gateway))
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	script := node.command(t, server.URL, "wrappedfetch")
	script.Env = append(script.Env, "NODE_EXTRA_CA_CERTS="+writePEM(t, server.Certificate()))
	proctest.Start(t, script).Finish()
}
