package clients

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// The Python client behaves well inside a web server. The functions in testdata/webserver.py describe the cases.
func TestPythonInWebServer(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for calls to time out")
	tier.Tool(t, python.program)
	t.Parallel()
	// The cases run in sequence, because a burst would delay the cases that have short timeouts.
	for _, name := range []string{
		"burst", "silent_servers", "queue", "threads", "abandoned_calls",
		"send_alone", "availability", "foreign_exception", "queued_functions", "probe_with_backlog",
	} {
		t.Run(name, func(t *testing.T) {
			gateway := testnet.Loopback(t, 1).Node(0)
			texts := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "texts"))
			check(t, texts.When().Online(t.Context()))
			script := proctest.Start(t, python.command(t, serve(t, web.Handler(gateway)), "webserver", name))
			script.Expect("^done$")
			script.Finish()
		})
	}
}
