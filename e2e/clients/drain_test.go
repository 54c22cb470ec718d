//go:build unix

package clients

import (
	"errors"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// The end of a worker's grace period is not reported as the function's error.
func TestWorkerInterruptsCall(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several processes")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		script := proctest.Start(t, c.command(t, serve(t, web.Handler(gateway)), "drain"))
		caller := must[*functions.Caller[int, int]](t)(functions.NewCaller[int, int](gateway, "sleep", functions.Timeout(time.Hour)))
		result := make(chan error, 1)
		go func() { _, err := caller.Call(t.Context(), 600); result <- err }()
		script.Expect("^started$")
		script.Signal(syscall.SIGTERM)
		script.Finish()
		if err := <-result; !errors.Is(err, functions.ErrOutcomeUnknown) {
			t.Errorf("got %v, want ErrOutcomeUnknown", err)
		}
	})
}

// After SIGTERM, the only server of a worker and its caller still delivers the result of a running call.
func TestServerDrainsCalls(t *testing.T) {
	tier.Need(t, tier.Long, "a stalled host can exceed the time limit of the shutdown")
	t.Parallel()
	s := newStore(t, 1, "")
	for _, server := range []*process{s.web(), s.nodes[0]} {
		script := s.script(t, python, server.url, "drain")
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			script.Find(proctest.Timeout, "^started$")
			server.Signal(syscall.SIGTERM)
		}()
		status, text := 0, ""
		for deadline := time.Now().Add(proctest.Timeout); !strings.Contains(script.Output(), "started") && time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			status, text = request(t, http.MethodPost, server.url+"/api/functions/sleep", token, "2")
		}
		<-stopped
		if status != http.StatusOK {
			t.Errorf("mosaik %s: got %d %s", server.args[0], status, text)
		}
		server.Finish()
	}
}
