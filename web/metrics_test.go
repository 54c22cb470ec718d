package web

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

func TestRequestMetrics(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		gateway := vtime.Net(t, 0).Add(mosaik.WithMetrics(registry))
		h := Handler(gateway)
		wantResponse(t, h, localRequest("GET", "/api/about", ""), 200, "")
		wantResponse(t, Handler(gateway), localRequest("GET", "/api/about", ""), 200, "")
		wantResponse(t, h, localRequest("GET", "/api/about?x", ""), 400, "")
		wantResponse(t, h, localRequest("GET", "/api/nothing", ""), 404, "")

		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := make(map[string]float64)
		for _, f := range families {
			for _, m := range f.GetMetric() {
				name := f.GetName()
				for _, l := range m.GetLabel() {
					if l.GetName() != "network" {
						name += " " + l.GetValue()
					}
				}
				got[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
		}
		for name, want := range map[string]float64{
			"mosaik_http_requests_total GET api/about 200":       2,
			"mosaik_http_requests_total GET api/about 400":       1,
			"mosaik_http_requests_total none 404":                1,
			"mosaik_http_request_duration_seconds GET api/about": 3,
			"mosaik_http_requests_in_flight":                     0,
		} {
			if value, ok := got[name]; !ok || value != want {
				t.Errorf("%s is %v (exists: %v), want %v", name, value, ok, want)
			}
		}
	})
}
