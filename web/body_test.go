package web

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// dial returns a raw connection to the server, for requests that an HTTP client would not send.
func (c *client) dial() net.Conn {
	c.t.Helper()
	conn, err := c.http.Transport.(*http.Transport).DialContext(c.t.Context(), "tcp", strings.Trim(strings.TrimPrefix(c.base, "http:"), "/"))
	if err == nil {
		c.t.Cleanup(func() { conn.Close() })
		err = conn.SetDeadline(time.Now().Add(30 * time.Second))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

// A client that announces a body and never sends it gets a response on every kind of route.
func TestMissingBodyGetsResponse(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		h := Handler(gateway).(*server)
		h.limits.uploadTimeout = 100 * time.Millisecond
		c := serveHandler(t, gateway, h)
		for _, x := range []struct {
			status  int
			request string
		}{
			{http.StatusRequestTimeout, "PUT /api/maps/m?key=a HTTP/1.1\r\nHost: localhost\r\n"},
			{http.StatusForbidden, "PUT /api/maps/m?key=a HTTP/1.1\r\nHost: elsewhere.example\r\n"},
			{http.StatusMethodNotAllowed, "POST /api/maps/m?key=a HTTP/1.1\r\nHost: localhost\r\n"},
			{http.StatusOK, "GET /api/maps HTTP/1.1\r\nHost: localhost\r\n"},
			{http.StatusOK, "GET /page/style.css HTTP/1.1\r\nHost: localhost\r\n"},
		} {
			conn := c.dial()
			fmt.Fprint(conn, x.request+"Content-Length: 100\r\n\r\nslow")
			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Errorf("%q: %v", x.request, err)
				continue
			}
			res.Body.Close()
			if res.StatusCode != x.status {
				t.Errorf("%q: got %s, want %d", x.request, res.Status, x.status)
			}
		}
	})
}

// A request with a large body does not wait forever for memory.
func TestLargeBodyRejectedWhenBudgetIsUsedUp(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		h := Handler(gateway).(*server)
		h.limits.uploadTimeout, h.limits.smallBody = 200*time.Millisecond, 10
		defer h.memory.charge(forBodies, h.memory.limit/2).release()
		c := serveHandler(t, gateway, h)
		c.want(429, "MiB of memory", "PUT", "api/maps/m?key=a", "more than ten bytes")
		c.want(400, "invalid result", "POST", "api/functions/f/calls/1/result", "small")
	})
}

// HTTP/2 uploads that wait for memory do not block their connection, and their buffers are bounded.
func TestWaitingUploadsDoNotBlockHTTP2(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "m"))
		if _, err := m.Put(t.Context(), "small", ""); err != nil {
			t.Fatal(err)
		}
		h := Handler(net.Node(0)).(*server)
		const uploads, buffered = 4, 512 << 10 // together twice the window of a connection
		h.memory.limit = 2 * uploads * buffered
		server, c := startServer(t, h, func(server *httptest.Server) {
			server.EnableHTTP2 = true
			server.StartTLS()
		})
		defer server.Close()
		c.want(200, "", "PUT", "api/maps/m?key=small", "x")
		busy := h.memory.charge(forBodies, h.memory.limit/2)
		value := strings.Repeat("abcdefg", buffered)[:h.limits.smallBody+buffered-1]
		var wg sync.WaitGroup
		for range uploads {
			wg.Go(func() { c.want(200, "", "PUT", "api/maps/m?key=large", value) })
		}
		net.WaitFor("the uploads to be buffered", func() bool { return h.memory.readAhead.Load() == uploads*buffered })
		c.want(200, "", "PUT", "api/maps/m?key=small", "y")
		c.want(429, "MiB of memory", "PUT", "api/maps/m?key=excess", value[:h.limits.smallBody])
		busy.release()
		wg.Wait()
		c.want(200, `"`+value+`"`, "GET", "api/maps/m?key=large", "")
		net.WaitFor("all memory to be released", func() bool { return h.memory.readAhead.Load() == 0 && h.memory.usage(forBodies) == 0 })
	})
}

// The response to HEAD completes even on a route whose GET response never does.
func TestHeadOfEventStreamCompletes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		conn := serve(t, vtime.Net(t, 1).Node(0)).dial()
		fmt.Fprint(conn, "HEAD /api/follow?of=status HTTP/1.1\r\nHost: localhost\r\n\r\nGET /api/maps HTTP/1.1\r\nHost: localhost\r\n\r\n")
		in := bufio.NewReader(conn)
		for _, method := range []string{"HEAD", "GET"} {
			res, err := http.ReadResponse(in, &http.Request{Method: method})
			if err != nil {
				t.Fatalf("%s: %v", method, err)
			}
			res.Body.Close()
			if res.StatusCode != 200 {
				t.Errorf("%s: got %s", method, res.Status)
			}
		}
	})
}

// The server closes the connection of a client that requests files and does not read them.
//
// The test uses sockets, because it depends on their buffers and on the reset of the connection.
func TestStalledDownloadIsDisconnected(t *testing.T) {
	t.Parallel()
	gateway := testnet.Loopback(t, 1).Node(0)
	h := Handler(gateway).(*server)
	h.limits.uploadTimeout, h.limits.writeTimeout = 100*time.Millisecond, 100*time.Millisecond
	conn := serveHandler(t, gateway, h).dial()
	for {
		if _, err := fmt.Fprint(conn, "GET /page/style.css HTTP/1.1\r\nHost: localhost\r\n\r\n"); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the server is still waiting for the client")
		} else if err != nil {
			return // The server has closed the connection.
		}
	}
}
