//go:build unix

package clients

import (
	"errors"
	"io"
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

// A worker declines a call that is on its way when the worker stops.
func TestWorkerDeclinesLateCall(t *testing.T) {
	tier.Need(t, tier.Long, "a stalled host can exceed the time limit of the shutdown")
	eachClient(t, func(t *testing.T, c client) {
		worker, results := make(chan func(), 1), make(chan string, 16)
		mux := http.NewServeMux()
		mux.Handle("/", web.Handler(testnet.Loopback(t, 1).Node(0)))
		mux.HandleFunc("/api/functions/sleep/take", func(w http.ResponseWriter, r *http.Request) {
			for i := range 15 {
				_, _ = io.WriteString(w, "\n")
				_ = http.NewResponseController(w).Flush()
				time.Sleep(100 * time.Millisecond)
				if i == 10 && r.Context().Err() == nil {
					select {
					case stop := <-worker:
						stop()
					default:
					}
				}
			}
			_, _ = io.WriteString(w, `{"id":"late","argument":0,"lease_ms":10000}`)
		})
		mux.HandleFunc("/api/functions/sleep/calls/late/result", func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			results <- string(body)
			_, _ = io.WriteString(w, "{}")
		})
		script := proctest.Start(t, c.command(t, serve(t, mux), "drain"))
		worker <- func() { script.Signal(syscall.SIGTERM) }
		script.Finish()
		if len(results) == 0 || !strings.Contains(<-results, "declined") {
			t.Error("the worker did not decline the call")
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
