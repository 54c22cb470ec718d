package functions_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/testnet"
)

// The metrics of a handler count the running and queued calls, and the errors by code.
func TestHandlerMetrics(t *testing.T) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		net.Add(mosaik.WithMetrics(reg))
		release := make(chan struct{})
		serve(t, net.Node(0), "work", func(ctx context.Context, q string) (string, error) {
			switch q {
			case "missing":
				return "", functions.Errorf(functions.NotFound, "no such thing")
			case "plain":
				return "", errors.New("broken")
			case "panic":
				panic("broken")
			case "odd":
				return "", functions.Errorf(1000, "a code of a later version")
			}
			<-release
			return "", nil
		}, functions.Concurrency(2))
		c := caller[string, string](t, net.Node(0), "work")
		for _, q := range []string{"missing", "missing", "plain", "panic", "odd"} {
			if _, err := call(t, time.Second, c, q); err == nil {
				t.Errorf("%s: no error", q)
			}
		}
		ended := make(chan error)
		for range 3 {
			go func() { _, err := c.Call(t.Context(), "wait"); ended <- err }()
		}
		time.Sleep(time.Second)
		check := func(running, waiting float64) {
			t.Helper()
			all, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			got := make(map[string]float64)
			for _, f := range all {
				for _, m := range f.GetMetric() {
					name := f.GetName()
					for _, l := range m.GetLabel() {
						if l.GetName() == "code" {
							name += " " + l.GetValue()
						}
					}
					got[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
				}
			}
			for name, want := range map[string]float64{
				"errors_total not found": 2, "errors_total unknown": 2, "errors_total internal": 1, "calls_failed_total": 5,
				"calls_running": running, "calls_waiting": waiting,
			} {
				if v, found := got["mosaik_functions_handler_"+name]; !found || v != want {
					t.Errorf("%s is %v, want %v", name, v, want)
				}
			}
		}
		check(2, 1)
		close(release)
		for range 3 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		check(0, 0)
		problems, err := testutil.GatherAndLint(reg)
		if err != nil || len(problems) > 0 {
			t.Error(problems, err)
		}
	})
}
