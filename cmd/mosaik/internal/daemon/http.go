package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Limits of the HTTP server.
const (
	requestTimeout  = 10 * time.Second
	shutdownTimeout = time.Second // for in-flight responses when the node stops
	maxHeaderBytes  = 16 << 10
)

// serveHTTP starts the HTTP server, if an address is configured. The server's goroutines are tracked by wg and run
// until ctx is canceled. If the server fails, they call stop with the error.
func (d *daemon) serveHTTP(ctx context.Context, wg *sync.WaitGroup, stop context.CancelCauseFunc) error {
	if d.cfg.HTTP == "" {
		return nil
	}
	if _, err := strconv.ParseUint(d.cfg.HTTP, 10, 16); err == nil {
		return fmt.Errorf("--http: %s is only a port; use :%s for all interfaces, or 127.0.0.1:%s for this host", d.cfg.HTTP, d.cfg.HTTP, d.cfg.HTTP)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", d.cfg.HTTP)
	if err != nil {
		return fmt.Errorf("--http: %w", err)
	}
	d.metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	server := &http.Server{
		Handler: d.handler(), ReadTimeout: requestTimeout, WriteTimeout: requestTimeout, IdleTimeout: time.Minute, MaxHeaderBytes: maxHeaderBytes,
	}
	wg.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			stop(fmt.Errorf("serve HTTP: %w", err))
		}
	})
	wg.Go(func() {
		<-ctx.Done()
		shutdownCtx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
		defer cancel()
		if server.Shutdown(shutdownCtx) != nil {
			server.Close()
		}
	})
	d.cfg.Log.Info("serving /ready, /metrics and /status", "address", listener.Addr().String())
	return nil
}

func (d *daemon) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if reason := d.notReadyReason(); reason != "" {
			http.Error(w, reason, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		out := json.NewEncoder(w)
		out.SetIndent("", "  ")
		_ = out.Encode(d.net.Status()) // fails only if the client has disconnected
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(d.metrics, promhttp.HandlerOpts{}))
	return mux
}
