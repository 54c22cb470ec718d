package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/testnet"
)

// pacedReader returns a fixed number of bytes per second.
type pacedReader struct {
	io.Reader
	rate int
}

func (r pacedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), r.rate)])
	time.Sleep(time.Duration(n) * time.Second / time.Duration(r.rate))
	return n, err
}

// An upload may exceed the upload timeout, unless it trickles.
func TestSlowUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gateway := testnet.Simulated(t, 1).Node(0)
		must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "m"))
		c := serve(t, gateway)
		for rate, want := range map[int]string{20_000: "HTTP/1.1 200", 3000: "HTTP/1.1 408"} {
			conn, sent := c.dial(), make(chan struct{})
			conn.SetDeadline(time.Time{})
			request := "PUT /api/maps/m?key=k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n" + strings.Repeat("x", 1e6)
			go func() {
				defer close(sent)
				io.Copy(conn, pacedReader{strings.NewReader(request), rate})
			}()
			got, err := io.ReadAll(io.LimitReader(conn, int64(len(want))))
			if string(got) != want {
				t.Errorf("at %d bytes per second: got %q, %v, want %q", rate, got, err, want)
			}
			conn.Close()
			<-sent
		}
	})
}

// A server with a slow link to the members is ready, and transfers large values without ending its event streams.
func TestSlowLinkToMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 30_000}))
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "m"))
		valueOf[collections.Outcome[string]](t)(m.Put(t.Context(), "small", ""))
		net.DiscoverAll(t.Context())
		h := Handler(net.Node(1))
		if err := Ready(t.Context(), h); err != nil {
			t.Error(err)
		}
		do := func(method, path, body string) *httptest.ResponseRecorder {
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), method, "http://localhost/api/"+path, strings.NewReader(body))
			r.RemoteAddr = "127.0.0.1:1"
			h.ServeHTTP(w, r)
			return w
		}
		want := func(status int, method, path, body string) {
			start := time.Now()
			if w := do(method, path, body); w.Code != status || w.Header().Get(staleHeader) != "" {
				t.Errorf("%s %s: got %d %.200s after %v, want %d", method, path, w.Code, w.Body, time.Since(start), status)
			}
		}
		ended := make(chan string, 1)
		go func() { ended <- do("GET", "follow?of=maps/m&heartbeat=1s", "").Body.String() }()
		want(http.StatusOK, "PUT", "maps/m?key=large", strings.Repeat("x", 900_000))
		want(http.StatusOK, "GET", "maps/m?key=large", "")
		want(http.StatusGatewayTimeout, "GET", "maps/m?key=large&timeout=5s", "")
		if len(ended) > 0 {
			t.Fatalf("the event stream has ended: %.200s", <-ended)
		}
		start := time.Now()
		net.Isolate(1)
		want(http.StatusServiceUnavailable, "GET", "maps/m?key=large&strong=true", "")
		<-ended
		if took := time.Since(start); took > time.Minute {
			t.Errorf("the partition was detected after %v", took)
		}
	})
}

// The default timeout allows for the first write to a collection without types, through any of its distant members.
func TestFirstWriteOnSlowLinks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3, testnet.Links(testnet.Link{Delay: 400 * time.Millisecond}))
		net.DiscoverAll(t.Context())
		for server, name := range []string{"a", "b", "c"} {
			var replicas []jsoncollection.Handle
			for i := range net.Len() {
				r := valueOf[jsoncollection.Handle](t)(jsoncollection.Maps.Replica(net.Node(i), name, collections.Voter(), collections.ExpectMembers(3)))
				replicas = append(replicas, r)
			}
			if err := replicas[server].When().Online(t.Context()); err != nil {
				t.Fatal(err)
			}
			w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "PUT", "http://localhost/api/maps/"+name+"?key=k", strings.NewReader("1"))
			r.RemoteAddr = "127.0.0.1:1"
			start := time.Now()
			Handler(net.Node(server)).ServeHTTP(w, r)
			t.Logf("node %d responded after %v", server, time.Since(start))
			if w.Code != http.StatusOK {
				t.Errorf("node %d: got %d %s", server, w.Code, w.Body)
			}
		}
	})
}

// A replica that is behind a transfer does not count as an outage, but a partition during a transfer does.
func TestProbeWaitsForTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: 20 * time.Millisecond, Bandwidth: 125_000}))
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "m"))
		valueOf[collections.Outcome[string]](t)(m.Put(t.Context(), "small", ""))
		net.DiscoverAll(t.Context())
		replica := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(1), "m", collections.Observer()))
		if err := replica.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{}, 1)
		go func() {
			r := localRequest("GET", "/api/follow?of=maps/m/small&heartbeat=1s", "")
			Handler(net.Node(1)).ServeHTTP(httptest.NewRecorder(), r.WithContext(t.Context()))
			ended <- struct{}{}
		}()
		time.Sleep(5 * time.Second)
		for range 3 {
			valueOf[collections.Outcome[string]](t)(m.Put(t.Context(), "large", strings.Repeat("x", 900_000)))
		}
		time.Sleep(15 * time.Second)
		if len(ended) > 0 {
			t.Fatal("the event stream has ended during the transfer")
		}
		net.Isolate(1)
		time.Sleep(10 * time.Second)
		if len(ended) == 0 {
			t.Error("the partition was not detected")
		}
	})
}
