package functions_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// The status and the metrics of a node show a failing handler after all callers have closed.
func TestAvoidanceIsVisibleWithoutCallers(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		net.Add(mosaik.WithMetrics(reg))
		net.SetLink(1, 2, testnet.Link{Delay: 10 * time.Millisecond}) // Sequential calls would never reach a more distant broken handler.
		net.DiscoverAll(t.Context())
		serveInstances(t, net, 2, func(_ context.Context, node int) error {
			if node == 0 {
				return errors.New("broken")
			}
			return nil
		})
		for range 200 {
			for range functions.CallJSON(t.Context(), net.Node(2), "f", "0") {
			}
			time.Sleep(100 * time.Millisecond)
		}
		if got := net.Node(2).Status().Functions; len(got) != 1 || got[0].RefusalCodes != string(status.CodeHandlerFailing) {
			t.Errorf("got the status %+v, want one failing handler", got)
		}
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var avoided float64
		for _, f := range families {
			if f.GetName() == "mosaik_functions_caller_handlers_avoided_total" {
				avoided = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		if avoided != 1 {
			t.Errorf("the counter is %v, want 1", avoided)
		}
	})
}
