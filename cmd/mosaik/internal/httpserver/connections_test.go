package httpserver

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// At the limit, a readiness check replaces an idle connection, and a request in flight continues.
func TestConnectionLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a second in real time")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := Listen(t.Context(), Config{Address: "127.0.0.1:0"}, slog.New(slog.DiscardHandler))
	check(err)
	pending, finish := context.WithCancel(t.Context())
	defer finish()
	routes := Routes{Metrics: prometheus.NewRegistry(), Ready: func(context.Context) error { return nil }}
	routes.API = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		<-pending.Done()
	})
	served := chans.Go(func() { _ = s.Serve(t.Context(), routes, func() int { return 2 }) })
	t.Cleanup(func() { <-served })

	client := http.Client{Timeout: readHeaderTimeout - time.Second}
	busy, err := client.Get(s.URL())
	check(err)
	defer busy.Body.Close()
	idle, err := net.Dial("tcp", s.Addr())
	check(err)
	defer idle.Close()
	check(idle.SetDeadline(time.Now().Add(client.Timeout)))

	ready, err := client.Get(s.URL() + "ready")
	check(err)
	defer ready.Body.Close()
	if ready.StatusCode != http.StatusOK || !ready.Close {
		t.Errorf("got %s with keep-alive %t", ready.Status, !ready.Close)
	}
	_, err = io.ReadAll(idle)
	check(err)
	finish()
	_, err = io.ReadAll(busy.Body)
	check(err)
}
