package clients

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// A value, key, name or duration that would be stored as something else is rejected.
func TestLossyInputIsRejected(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		must[*collections.Map[string, any]](t)(collections.NewMap[string, any](gateway, "values"))
		must[*collections.Map[string, map[string]int]](t)(collections.NewMap[string, map[string]int](gateway, "typed"))
		must[*collections.PriorityQueue[int, string, any]](t)(collections.NewPriorityQueue[int, string, any](gateway, "jobs"))
		must[*collections.Log[any]](t)(collections.NewLog[any](gateway, "orders"))
		proctest.Start(t, c.command(t, serve(t, web.Handler(gateway)), "faults", "lossy_input")).Finish()
	})
}

// JavaScript throws for an unknown option, and sends no request.
func TestUnknownOptionsAreRejected(t *testing.T) {
	t.Parallel()
	proctest.Start(t, node.command(t, serve(t, queueAndLogHandler(t)), "faults", "unknown_options")).Finish()
}

// A pool that stops after a failover withdraws its poll at the server that has the poll. Another server would not know
// about a claim that is not committed yet.
func TestPollIsWithdrawnAtItsServer(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		h := queueAndLogHandler(t)
		proctest.Start(t, c.command(t, serve(t, h)+","+serve(t, h), "faults", "withdrawal")).Finish()
	})
}

// The periodic renewals of a cursor let the server wait, so that it can combine them.
func TestCursorRenewalsMayWait(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		h := queueAndLogHandler(t)
		waited := make(chan struct{})
		notify := sync.OnceFunc(func() { close(waited) })
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path.Base(r.URL.Path) == "extend" && r.URL.Query().Has("wait") {
				notify()
			}
			h.ServeHTTP(w, r)
		}))
		await(t, proctest.Start(t, c.command(t, url, "faults", "idle_cursor")), waited)
	})
}

// queueAndLogHandler returns a handler for a new node with the queue "jobs" and the log "orders".
func queueAndLogHandler(t *testing.T) http.Handler {
	gateway := testnet.Loopback(t, 1).Node(0)
	must[*collections.PriorityQueue[int, string, any]](t)(collections.NewPriorityQueue[int, string, any](gateway, "jobs"))
	must[*collections.Log[any]](t)(collections.NewLog[any](gateway, "orders"))
	return web.Handler(gateway)
}

// A redirect or an incomplete response is not a success. The first segment of the path selects the fault.
func TestFaultyResponses(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for timeouts")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		must[*collections.Vec[string]](t)(collections.NewVec[string](gateway, "lines"))
		handler := web.Handler(gateway)
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fault, rest, _ := strings.Cut(r.URL.RequestURI()[1:], "/")
			switch status, _ := strconv.Atoi(fault); {
			case status != 0:
				http.Redirect(w, r, "/"+rest, status)
			case fault == "truncated":
				io.WriteString(w, `{"micros":1798320000000000,"text":"`+strings.Repeat("x", 100))
			case fault == "escapes":
				io.WriteString(w, `[17983200000000001,"`+strings.Repeat(`x\n`, 2<<20)+`"]`)
			case fault != "empty":
				handler.ServeHTTP(w, r)
			}
		}))
		proctest.Start(t, c.command(t, url, "faults", "responses")).Finish()
	})
}

// A pool, a subscription and a cursor continue after an outage that is reported as 404, and that is longer than the
// client's timeout and the cursor's lease.
func TestLoopsSurviveOutage(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a lease to expire")
	const outage = 2 * time.Second
	eachClient(t, func(t *testing.T, c client) {
		for name, body := range map[string]string{
			"server": `{"code":"not_found","message":"no node has a log \"orders\": there are no logs","effect":"none"}`,
			"proxy":  "404 page not found",
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				gateway := testnet.Loopback(t, 1).Node(0)
				jobs := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](gateway, "jobs"))
				texts := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "texts"))
				orders := must[*collections.Log[string]](t)(collections.NewLog[string](gateway, "orders"))
				_, err := orders.Append(t.Context(), "before")
				check(t, err)

				s := newRestartingServer(t, web.Handler(gateway), body)
				script := proctest.Start(t, c.command(t, s.URL, "faults", "outage"))
				script.Expect("^waiting$")
				await(t, script, s.polling)
				s.fail(outage)
				script.Send("commit")
				await(t, script, s.recovered)

				_, err = orders.Append(t.Context(), "after")
				check(t, err)
				_, err = texts.Put(t.Context(), "after", "")
				check(t, err)
				_, err = jobs.Push(t.Context(), 0, "after", "")
				check(t, err)
				script.Finish()
			})
		}
	})
}

// A client whose host was suspended after a lost response does not repeat the write, because the collection may have
// forgotten its idempotency key.
func TestWriteIsNotRepeatedAfterSuspension(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		must[*collections.Map[string, int]](t)(collections.NewMap[string, int](gateway, "counts"))
		b := &balancer{servers: map[string]http.Handler{"a": web.Handler(gateway)}, attempts: make(map[string]int)}
		proctest.Start(t, c.command(t, serve(t, b), "faults", "suspension")).Finish()
	})
}

// Python's blocking calls and its monotonic clock do not escape the time limits.
func TestPythonTimeLimits(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for timeouts")
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	openFixtures(t, gateway)
	url := serve(t, web.Handler(gateway))
	for _, scenario := range []string{"resolver", "suspended_lock"} {
		t.Run(scenario, func(t *testing.T) { proctest.Start(t, python.command(t, url, "faults", scenario)).Finish() })
	}
}

// await waits until a channel is closed, and fails the test if the script exits first.
func await(t *testing.T, script *proctest.Process, closed <-chan struct{}) {
	t.Helper()
	select {
	case <-closed:
	case <-script.Exited():
		t.Fatal("the script has exited:", script.Wait())
	}
}

// restartingServer serves a handler, except during an outage in which it responds with 404.
type restartingServer struct {
	*httptest.Server
	polling   chan struct{} // closed when a worker waits for a job
	recovered chan struct{} // closed by the first request after the outage
	downUntil atomic.Pointer[time.Time]
}

func newRestartingServer(t *testing.T, h http.Handler, notFound string) *restartingServer {
	s := &restartingServer{polling: make(chan struct{}), recovered: make(chan struct{})}
	notePoll, noteRecovery := sync.OnceFunc(func() { close(s.polling) }), sync.OnceFunc(func() { close(s.recovered) })
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch until := s.downUntil.Load(); {
		case until != nil && time.Now().Before(*until):
			http.Error(w, notFound, http.StatusNotFound)
			return
		case until != nil:
			noteRecovery()
		case path.Base(r.URL.Path) == "take" && r.URL.Query().Has("wait"):
			notePoll()
		}
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

// fail closes all connections and starts an outage.
func (s *restartingServer) fail(d time.Duration) {
	s.downUntil.Store(new(time.Now().Add(d)))
	s.CloseClientConnections()
}
