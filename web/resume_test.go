package web

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// pipeResponse is a response that is read from a pipe, for tests in virtual time.
type pipeResponse struct {
	*io.PipeWriter
	header http.Header
}

func (p pipeResponse) Header() http.Header { return p.header }
func (pipeResponse) WriteHeader(int)       {}
func (pipeResponse) Flush()                {}

// eventStream serves a request without a socket, and returns a reader for its events.
func eventStream(t *testing.T, h http.Handler, r *http.Request) *eventReader {
	in, out := io.Pipe()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	context.AfterFunc(ctx, func() { in.Close() })
	served := make(chan struct{})
	go func() {
		defer close(served)
		defer out.Close()
		h.ServeHTTP(pipeResponse{out, http.Header{}}, r.WithContext(ctx))
	}()
	stop := func() {
		cancel()
		<-served
	}
	t.Cleanup(stop)
	return &eventReader{t: t, lines: bufio.NewScanner(in), stop: stop}
}

func subscribe(t *testing.T, h http.Handler, query, id string) *eventReader {
	return eventStream(t, h, localRequest("GET", "/api/follow?"+query, "", "Last-Event-ID", id))
}

// receivedEvent is an event with its ID.
type receivedEvent struct {
	id        string
	Kind, Key string
	At, New   int
}

// readUntil returns the events up to and including the first one that contains last.
func (r *eventReader) readUntil(last string) (events []receivedEvent) {
	r.t.Helper()
	for text := ""; !strings.Contains(text, last); {
		text = r.next()
		e := receivedEvent{id: r.id}
		if err := json.Unmarshal([]byte(text), &e); err != nil {
			r.t.Fatal(err)
		}
		events = append(events, e)
	}
	return events
}

// copyOf returns the map or list that a subscriber builds from events.
func copyOf(events []receivedEvent) (entries map[string]int, list []int) {
	entries = make(map[string]int)
	for _, e := range events {
		switch e.Kind {
		case "reset":
			entries, list = make(map[string]int), nil
		case "put":
			entries[e.Key] = e.New
		case "inserted":
			list = slices.Insert(list, e.At, e.New)
		}
	}
	return entries, list
}

// mustSucceed returns a function that fails the test if a write has failed.
func mustSucceed[T any](t *testing.T) func(T, error) {
	return func(_ T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A subscriber that is disconnected after any event of a reset gets a complete copy, also from a server that still has the
// changes since the position before the reset.
func TestDisconnectDuringReset(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := testnet.Simulated(t, 2)
		nodes.DiscoverAll(t.Context())
		m := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](nodes.Node(0), "m", collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 4}))))
		check := mustSucceed[collections.Outcome[int]](t)
		for i := range 4 {
			check(m.Put(t.Context(), fmt.Sprint(i), 1))
		}
		old, fresh := Handler(nodes.Node(0)), Handler(nodes.Node(1))
		first := subscribe(t, old, "of=maps/m", "")
		first.readUntil(`"ready"`)
		first.stop()
		for range 20 {
			check(m.Add(t.Context(), "0", 1))
		}
		time.Sleep(time.Minute) // The log is compacted, so the second node gets a snapshot and no changes.
		if err := must[*collections.MapReader[string, int]](t)(collections.NewMapReader[string, int](nodes.Node(1), "m")).When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}

		for query, want := range map[string]map[string]int{
			"of=maps/m":         maps.Collect(m.All()),
			"of=maps/m&changes": maps.Collect(m.All()),
			"of=maps/m/1":       {"1": 1},
		} {
			sub := subscribe(t, fresh, query, first.id)
			reset := sub.readUntil(`"ready"`)
			sub.stop()
			if reset[0].Kind != "reset" {
				t.Fatalf("%s: got %v, want a reset", query, reset)
			}
			for n := 1; n < len(reset); n++ {
				sub := subscribe(t, old, query, reset[n-1].id)
				if text := sub.next(); !strings.Contains(text, `"reset"`) {
					t.Fatalf("%s: disconnected after %v, continues with %s", query, reset[:n], text)
				}
				if got, _ := copyOf(sub.readUntil(`"ready"`)); !maps.Equal(got, want) {
					t.Errorf("%s: got %v, want %v", query, got, want)
				}
				sub.stop()
			}
		}
	})
}

// A subscriber of a list that is disconnected between the changes of one write does not insert elements twice.
func TestDisconnectDuringListWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gateway := testnet.Simulated(t, 1).Node(0)
		v := must[*collections.Vec[int]](t)(collections.NewVec[int](gateway, "v"))
		check := mustSucceed[collections.Outcome[int]](t)
		check(v.Extend(t.Context(), 1))
		h := Handler(gateway)
		live := subscribe(t, h, "of=lists/v", "")
		initial := live.readUntil(`"ready"`)
		replay := live.id
		check(v.Extend(t.Context(), 2, 3, 4))
		check(v.Extend(t.Context(), 5))
		for _, l := range []*eventReader{live, subscribe(t, h, "of=lists/v", replay)} {
			changes := l.readUntil(`"new":5`)
			for n := 1; n < len(changes); n++ {
				rest := subscribe(t, h, "of=lists/v", changes[n-1].id).readUntil(`"new":5`)
				if _, got := copyOf(slices.Concat(initial, changes[:n], rest)); !slices.Equal(got, []int{1, 2, 3, 4, 5}) {
					t.Errorf("disconnected after %v: got %v", changes[:n], got)
				}
				if n == 3 && len(rest) != 1 {
					t.Errorf("disconnected between two writes: got %v, want only the second write", rest)
				}
			}
		}
	})
}

// The event stream of a function has heartbeats before and between its items. JSON Lines has none.
func TestFunctionHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gateway := testnet.Simulated(t, 1).Node(0)
		must[*functions.Handler](t)(functions.ServeStream(gateway, "slow", func(_ context.Context, _ int, send func(int) error) error {
			time.Sleep(40 * time.Second)
			if err := send(1); err != nil {
				return err
			}
			time.Sleep(40 * time.Second)
			return functions.Errorf(functions.OutOfRange, "too far")
		}))
		const problem = `{"error":{"code":"out_of_range","message":"too far","effect":"applied"}}`
		for accept, want := range map[string]string{
			"text/event-stream": ": still here||data: 1||: still here||: still here||event: error|data: " + problem + "|",
			"*/*":               "1|" + problem,
		} {
			sub := eventStream(t, Handler(gateway), localRequest("POST", "/api/functions/slow", "0", "Accept", accept))
			var lines []string
			for sub.lines.Scan() {
				lines = append(lines, sub.lines.Text())
			}
			if got := strings.Join(lines, "|"); got != want {
				t.Errorf("%s: got %s, want %s", accept, got, want)
			}
		}
	})
}
