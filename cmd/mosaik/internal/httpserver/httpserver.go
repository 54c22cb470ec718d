// Package httpserver is the HTTP server of "mosaik node" and "mosaik web". It owns the listener, TLS, the monitoring
// paths and the graceful shutdown.
package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/web"
)

// Limits and timeouts of the server. The handler of the API enforces the limits that are not listed here.
const (
	readHeaderTimeout = 10 * time.Second // also limits the TLS handshake
	idleTimeout       = 2 * time.Minute
	monitoringTimeout = 10 * time.Second // for a request to a monitoring path
	maxHeaderBytes    = 64 << 10

	// drainTimeout is how long in-flight requests may continue at shutdown before they are canceled.
	drainTimeout = time.Second
	// cancelTimeout is how long the canceled requests then have to send their responses.
	cancelTimeout = 500 * time.Millisecond
)

// Config describes the listener.
type Config struct {
	// Address is the TCP address to listen on.
	Address string
	// CertFile and KeyFile name the PEM files of the TLS certificate. If both are empty, the server uses plain HTTP.
	CertFile, KeyFile string
}

// Server is a listening HTTP server.
type Server struct {
	listener net.Listener
	tls      *tls.Config // nil for plain HTTP
	log      *slog.Logger
}

// Listen loads the certificate and opens the listener. Its errors name the flag that caused them. The caller must call
// Close.
func Listen(ctx context.Context, c Config, log *slog.Logger) (*Server, error) {
	if _, err := strconv.ParseUint(c.Address, 10, 16); err == nil {
		return nil, fmt.Errorf("--http: %s is only a port; use :%[1]s for all interfaces, or 127.0.0.1:%[1]s for this host", c.Address)
	}
	s := &Server{log: log}
	var err error
	if (c.CertFile == "") != (c.KeyFile == "") {
		return nil, errors.New("--tls-cert and --tls-key must be used together; they may name the same file")
	}
	if c.CertFile != "" {
		if s.tls, err = web.TLSConfig(c.CertFile, c.KeyFile, log); err != nil {
			return nil, fmt.Errorf("--tls-cert and --tls-key: %w", errors.Unwrap(err))
		}
	}
	if s.listener, err = new(net.ListenConfig).Listen(ctx, "tcp", c.Address); err != nil {
		return nil, fmt.Errorf("--http: %w", err)
	}
	return s, nil
}

// Close closes the listener. It has no effect after Serve has returned.
func (s *Server) Close() { _ = s.listener.Close() }

// TLS returns the TLS configuration, or nil for plain HTTP.
func (s *Server) TLS() *tls.Config { return s.tls }

// Addr returns the address of the listener.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// IsLoopback reports whether the server listens on a loopback address.
func (s *Server) IsLoopback() bool {
	at, err := netip.ParseAddrPort(s.Addr())
	return err == nil && at.Addr().Unmap().IsLoopback()
}

// URL returns the URL of the root path. It has the name of the host if the server listens on all interfaces.
func (s *Server) URL() string {
	address := s.Addr()
	if at, err := netip.ParseAddrPort(address); err == nil && at.Addr().IsUnspecified() {
		if host, err := os.Hostname(); err == nil {
			address = net.JoinHostPort(host, strconv.Itoa(int(at.Port())))
		}
	}
	if s.tls != nil {
		return "https://" + address + "/"
	}
	return "http://" + address + "/"
}

// Routes holds what a server serves. The monitoring paths /ready and /metrics need no authentication, so they must
// not show keys, values or the errors of jobs.
type Routes struct {
	// Ready returns the reason why /ready responds with 503, or nil.
	Ready func(context.Context) error
	// Metrics is served at /metrics. Serve adds the metrics of the process to it.
	Metrics *prometheus.Registry
	// API serves all other paths.
	API http.Handler
}

func (r Routes) handler() http.Handler {
	r.Metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	monitoring := http.NewServeMux()
	monitoring.HandleFunc("GET /ready", func(w http.ResponseWriter, req *http.Request) {
		if err := r.Ready(req.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	monitoring.Handle("GET /metrics", promhttp.HandlerFor(r.Metrics, promhttp.HandlerOpts{}))
	// The API is not part of the mux, which would redirect paths whose keys contain dots or repeated slashes.
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if path := req.URL.Path; path != "/ready" && path != "/metrics" {
			r.API.ServeHTTP(w, req)
			return
		}
		control, deadline := http.NewResponseController(w), time.Now().Add(monitoringTimeout)
		_, _ = control.SetReadDeadline(deadline), control.SetWriteDeadline(deadline) // net/http supports both
		monitoring.ServeHTTP(w, req)
	})
}

// Serve serves requests until ctx is canceled, and then shuts down gracefully. It serves at most maxConnections at a time.
// It returns an error only if the server fails.
func (s *Server) Serve(ctx context.Context, routes Routes, maxConnections func() int) error {
	requestCtx, cancelRequests := context.WithCancelCause(context.Background())
	defer cancelRequests(node.ErrClosed)
	listener := newLimitedListener(web.Listener(s.listener), maxConnections, s.log)
	server := &http.Server{
		Handler: listener.limitKeepAlive(routes.handler()), ConnState: listener.track, TLSConfig: s.tls,
		ReadHeaderTimeout: readHeaderTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		BaseContext: func(net.Listener) context.Context { return requestCtx },
	}
	served := make(chan error, 1)
	go func() {
		if s.tls == nil {
			served <- server.Serve(listener)
			return
		}
		server.ErrorLog = errorLog(s.log)
		served <- server.ServeTLS(listener, "", "")
	}()
	select {
	case err := <-served:
		server.Close()
		return fmt.Errorf("serve HTTP: %w", err)
	case <-ctx.Done():
	}
	defer time.AfterFunc(drainTimeout, func() { cancelRequests(node.ErrClosed) }).Stop()
	shutdownCtx, cancel := context.WithTimeout(context.Background(), drainTimeout+cancelTimeout)
	defer cancel()
	if server.Shutdown(shutdownCtx) != nil {
		server.Close()
	}
	<-served
	return nil
}

// errorLog returns the logger for a TLS server. It reports failed handshakes at the debug level, because health checks
// and port scans cause them continually.
func errorLog(to *slog.Logger) *log.Logger { return log.New(errorWriter{to}, "", 0) }

type errorWriter struct{ log *slog.Logger }

// Write implements io.Writer. It receives one message per call.
func (w errorWriter) Write(message []byte) (int, error) {
	text, level := strings.TrimSpace(string(message)), slog.LevelWarn
	if strings.HasPrefix(text, "http: TLS handshake error") {
		level = slog.LevelDebug
	}
	w.log.Log(context.Background(), level, text)
	return len(message), nil
}
