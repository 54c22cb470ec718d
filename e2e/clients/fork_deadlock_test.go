//go:build unix

package clients

import (
	"net/http/httptest"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// The lock that delays a fork during a TLS handshake causes no deadlock with other fork hooks or with gevent.
func TestForkLockDoesNotDeadlock(t *testing.T) {
	tier.Need(t, tier.CI, "it starts several processes and installs gevent")
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	openFixtures(t, gateway)
	server := httptest.NewTLSServer(web.Handler(gateway))
	t.Cleanup(server.Close)
	ca := writePEM(t, server.Certificate())
	for _, order := range []string{"first", "last"} {
		t.Run("other hook runs "+order, func(t *testing.T) {
			t.Parallel()
			proctest.Start(t, python.command(t, server.URL, "fork_hooks", ca, order)).Finish()
		})
	}
	t.Run("gevent", func(t *testing.T) {
		t.Parallel()
		script := python.command(t, server.URL, "fork_gevent", ca)
		script.Path = pythonWith(t, "gevent==26.9.0")
		script.Args[0] = script.Path // Python finds its virtual environment by this name.
		proctest.Start(t, script).Finish()
	})
}
