package functions_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	Airline struct {
		Carrier string `json:"carrier_code"`
	}
	flight struct {
		Airline
		DepDelay int `json:"dep_delay"`
		ID       uid `json:"flight_id"`
	}
)

// serveJSON serves a function that responds with the result of respond.
func serveJSON(t *testing.T, net *mosaik.Network, name string, respond func(request string) string) {
	t.Helper()
	_, err := functions.ServeJSON(net, name, func(_ context.Context, request string) (string, error) { return respond(request), nil })
	if err != nil {
		t.Fatal(err)
	}
}

// A caller reads a response by its json tags, and by the names that the request has.
func TestJSONTagInResponse(t *testing.T) {
	const request = `{"Airline":{"Carrier":"UA"},"DepDelay":40,"ID":"AQI="}`
	want := flight{Airline{"UA"}, 40, uid{1, 2}}
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serveJSON(t, net.Node(0), "tags", func(string) string { return `{"carrier_code":"UA","dep_delay":40,"flight_id":"base64:AQI="}` })
		serveJSON(t, net.Node(0), "wrong", func(string) string { return `{"dep_delay":"late"}` })
		serveJSON(t, net.Node(0), "names", func(got string) string {
			if got != request {
				t.Errorf("the request is %s, want %s", got, request)
			}
			return got
		})
		for i := range 2 {
			for _, name := range []string{"tags", "names"} {
				if got, err := call(t, time.Minute, caller[flight, flight](t, net.Node(i), name), want); err != nil || got != want {
					t.Errorf("node %d calls %s: %+v, %v", i, name, got, err)
				}
			}
			_, err := call(t, time.Minute, caller[flight, flight](t, net.Node(i), "wrong"), want)
			if e, ok := errors.AsType[*functions.Error](err); !ok || e.Code != functions.Internal {
				t.Errorf("node %d: a response that does not fit yields %v", i, err)
			}
		}
	})
}

func TestOversizedJSONResponse(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serveJSON(t, net.Node(0), "f", func(string) string { return `"` + strings.Repeat("x", 5<<20) + `"` })
		for i := range 2 {
			_, err := call(t, time.Minute, caller[string, string](t, net.Node(i), "f"), "")
			if e, ok := errors.AsType[*functions.Error](err); !ok || e.Code != functions.ResourceExhausted {
				t.Errorf("node %d: got %v, want ResourceExhausted", i, err)
			}
		}
	})
}

// CallJSON learns the types from one handler, and may then call the other.
func TestCallJSONWithBothKindsOfHandlers(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", func(context.Context, string) (string, error) {
			time.Sleep(time.Second) // Sequential calls could all go to this handler.
			return "typed", nil
		})
		serveJSON(t, net.Node(1), "f", func(string) string { return `"json"` })
		available(t, caller[string, string](t, net.Node(2), "f"), 2)
		var seen sync.Map
		var calls sync.WaitGroup
		for range 40 {
			calls.Go(func() {
				for got, err := range functions.CallJSON(t.Context(), net.Node(2), "f", `"x"`) {
					if err != nil {
						t.Error(err)
					}
					seen.Store(got, nil)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		calls.Wait()
		if _, ok := seen.Load(`"json"`); !ok {
			t.Error("no response is from the ServeJSON handler")
		}
	})
}
