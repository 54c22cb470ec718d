//go:build unix

package clients

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// A request is not hedged while its TLS connection advances, although it takes longer than the hedge delay in total.
func TestAdvancingHandshakeIsNotHedged(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		// The hedge delay of 300 ms is longer than the handshake or the response takes, but shorter than both together.
		step := func() { time.Sleep(200 * time.Millisecond) }
		// A busy host can stretch a step beyond the hedge delay, so one call without a hedge is enough.
		const calls = 20
		for range calls {
			if callOverTLS(t, c, step, step) == 1 {
				return
			}
		}
		t.Errorf("each of %d calls opened several connections, want one", calls)
	})
}

// A server that accepts a connection and then stalls its TLS handshake does not block a request.
func TestStalledHandshakeIsHedged(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		var stalled atomic.Bool
		stallFirst := func() {
			if !stalled.Swap(true) {
				<-t.Context().Done()
			}
		}
		if got := callOverTLS(t, c, stallFirst, func() {}); got < 2 {
			t.Errorf("the call opened %d connections, want at least 2", got)
		}
	})
}

// callOverTLS makes one call from a new process, and returns the number of connections that it has opened. The server runs
// the two functions before it continues a handshake and before it responds.
func callOverTLS(t *testing.T, c client, beforeHandshake, beforeResponse func()) int64 {
	t.Helper()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		beforeResponse()
		io.WriteString(w, "{}")
	}))
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		beforeHandshake()
		return nil, nil
	}}
	var connections atomic.Int64
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // The client abandons handshakes.
	server.StartTLS()
	t.Cleanup(server.Close)
	proctest.Start(t, c.command(t, server.URL, "handshake", writePEM(t, server.Certificate()))).Finish()
	return connections.Load()
}
