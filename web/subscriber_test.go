package web

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

// eventReader reads server-sent events.
type eventReader struct {
	t     *testing.T
	lines *bufio.Scanner
	stop  context.CancelFunc
	id    string // ID of the latest event
}

// follow subscribes to paths, resuming after the given event ID. A path that starts with & is passed as a query
// parameter instead.
func (c *client) follow(after string, paths ...string) *eventReader {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	c.t.Cleanup(cancel)
	query := make([]string, len(paths))
	for i, p := range paths {
		query[i] = "of=" + url.QueryEscape(p)
		if strings.HasPrefix(p, "&") {
			query[i] = p[1:]
		}
	}
	req, err := http.NewRequestWithContext(ctx, "GET", c.base+"api/follow?"+strings.Join(query, "&"), nil)
	if err != nil {
		c.t.Fatal(err)
	}
	if after != "" {
		req.Header.Set("Last-Event-ID", after)
	}
	res, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { res.Body.Close() })
	if res.StatusCode != 200 || res.Header.Get("Content-Type") != "text/event-stream" {
		c.t.Fatalf("follow %v: %s", paths, res.Status)
	}
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 16<<20)
	return &eventReader{t: c.t, lines: lines, stop: cancel}
}

// next returns the data of the next event.
func (r *eventReader) next() string {
	r.t.Helper()
	data := ""
	for r.lines.Scan() {
		switch line := r.lines.Text(); {
		case line == "" && data != "":
			return data
		case strings.HasPrefix(line, "data: "):
			data = line[len("data: "):]
			if !json.Valid([]byte(data)) {
				r.t.Errorf("the event is not JSON: %s", data)
			}
		case strings.HasPrefix(line, "id: "):
			r.id = line[len("id: "):]
		}
	}
	r.t.Fatalf("the event stream is closed: %v", r.lines.Err())
	return ""
}

// expect checks the next events.
func (r *eventReader) expect(want ...string) {
	r.t.Helper()
	for _, w := range want {
		if got := r.next(); !strings.Contains(got, w) {
			r.t.Fatalf("got %s, want %s", got, w)
		}
	}
}

func TestSubscribeToCollections(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		visits := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, "visits"))
		songs := must[*collections.Vec[string]](t)(collections.NewVec[string](program, "songs"))
		put := func(key string, n int) {
			t.Helper()
			if _, err := visits.Put(t.Context(), key, n); err != nil {
				t.Fatal(err)
			}
		}
		put("home", 1)
		put("a/b", 2)
		if _, err := songs.PushBack(t.Context(), "x"); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		all := c.follow("", "maps/visits", "lists/songs")
		all.expect(`{"of":"maps/visits","kind":"reset"}`, `"kind":"put","key":"a/b","new":2}`, `"kind":"put","key":"home","new":1}`, `"kind":"ready"}`,
			`{"of":"lists/songs","kind":"reset"}`, `"kind":"inserted","at":0,"new":"x"}`, `{"of":"lists/songs","kind":"ready"}`)
		home := c.follow("", "maps/visits/home")
		home.expect(`{"of":"maps/visits/home","kind":"reset"}`, `"kind":"put","key":"home","new":1}`, `"kind":"ready"}`)
		slash := c.follow("", "maps/visits/a%2Fb")
		slash.expect("reset", `"new":2}`, "ready")

		put("home", 3)
		all.expect(`{"of":"maps/visits","kind":"put","key":"home","new":3,"old":1}`)
		home.expect(`{"of":"maps/visits/home","kind":"put","key":"home","new":3,"old":1}`)

		// A client that reconnects receives exactly the events that it missed.
		all.stop()
		home.stop()
		put("other", 4)
		put("home", 5)
		if _, err := songs.PushBack(t.Context(), "y"); err != nil {
			t.Fatal(err)
		}
		c.want(200, "5", "GET", "api/maps/visits?key=home&strong", "")
		c.want(200, "y", "GET", "api/lists/songs/1?strong", "")
		all = c.follow(all.id, "maps/visits", "lists/songs")
		all.expect(`"key":"other","new":4}`, `"key":"home","new":5,"old":3}`, `"kind":"inserted","at":1,"new":"y"}`)
		home = c.follow(home.id, "maps/visits/home")
		home.expect(`"key":"home","new":5,"old":3}`)

		// With the changes parameter, the current contents are skipped.
		c.want(200, "5", "GET", "api/maps/visits?key=home&strong", "")
		changes, one := c.follow("", "maps/visits", "&changes"), c.follow("", "maps/visits/other", "&changes=true")
		changes.expect(`"kind":"ready"}`)
		one.expect(`"kind":"ready"}`)
		put("other", 6)
		changes.expect(`"key":"other","new":6,"old":4}`)
		one.expect(`"key":"other","new":6,"old":4}`)
		all.expect(`"key":"other","new":6,"old":4}`)
		again := c.follow("", "maps/visits/other", "&after="+one.id)
		put("other", 7)
		again.expect(`"new":7,"old":6}`)
		all.expect(`"new":7,"old":6}`)
		changes.expect(`"new":7,"old":6}`)

		if _, err := visits.Clear(t.Context()); err != nil {
			t.Fatal(err)
		}
		home.expect(`"kind":"cleared"}`)
		slash.expect(`"kind":"cleared"}`)
		all.expect(`"kind":"cleared"}`)

		c.want(404, `no node has a map \"visit\"`, "GET", "api/follow?of=maps/visit", "")
		c.want(400, `"field":"of"`, "GET", "api/follow", "")
		c.want(400, `"field":"of"`, "GET", "api/follow?of=", "")
		c.want(400, `"field":"of"`, "GET", "api/follow?of=maps", "")
		c.want(400, `"field":"after"`, "GET", "api/follow?of=status&after=1,2", "")
		c.want(400, `"field":"after"`, "GET", "api/follow?of=status&after=1%0Adata:+2", "")
	})
}

// The test uses sockets in every tier, to cover an event stream over TCP.
func TestSubscribeToStatus(t *testing.T) {
	t.Parallel()
	program, gateway := twoNodes(t)
	l := serve(t, gateway).follow("", "status")
	for text := ""; !strings.Contains(text, program.ID().String()); {
		text = l.next()
		if !strings.HasPrefix(text, `{"of":"status","kind":"status","value":{`) {
			t.Fatalf("got %.200s", text)
		}
	}
}

// Idle subscribers stay connected over HTTP/1.1 and HTTP/2, regardless of the server's timeouts.
func TestIdleSubscriberStaysConnected(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, "m"))
		if err := m.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		h := Handler(gateway).(*server)
		h.limits.writeTimeout = 2 * time.Second
		for _, http2 := range []bool{false, true} {
			server, c := startServer(t, h, func(server *httptest.Server) {
				server.Config.WriteTimeout, server.Config.ReadTimeout = 2*time.Second, 2*time.Second // They also limit the TLS handshake.
				server.EnableHTTP2 = http2
				if http2 {
					server.StartTLS()
				} else {
					server.Start()
				}
			})
			t.Cleanup(server.Close)
			sub := c.follow("", "maps/m/n")
			sub.expect("reset", "ready")
			time.Sleep(2500 * time.Millisecond) // longer than every timeout
			if _, err := m.Add(t.Context(), "n", 1); err != nil {
				t.Fatal(err)
			}
			sub.expect(`"kind":"put"`)
			if _, err := m.Delete(t.Context(), "n"); err != nil {
				t.Fatal(err)
			}
			sub.expect(`"kind":"deleted"`)
			sub.stop()
		}
	})
}

func TestStreams(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		prices := must[*streams.Producer[price]](t)(streams.Produce[price](program, streams.Named("prices")))
		orders := must[*streams.Consumer[price]](t)(streams.Consume[price](program, streams.Named("orders")))
		c := serve(t, gateway)
		wrong := c.follow("", "streams/price")
		sub := c.follow("", "streams/prices")
		sub.expect(`{"of":"streams/prices","kind":"ready"}`)
		send := func(n int) {
			t.Helper()
			if err := prices.Send(t.Context(), price{n, "EUR"}); err != nil {
				t.Fatal(err)
			}
		}
		item := func(want string) {
			t.Helper()
			for {
				if text := sub.next(); !strings.Contains(text, "line") {
					if !strings.Contains(text, want) {
						t.Fatalf("got %s, want %s", text, want)
					}
					return
				}
			}
		}
		send(1)
		item(`"kind":"item","value":{"Amount":1,"Currency":"EUR"},"from":"`)
		sub.stop()
		send(2)
		sub = c.follow(sub.id, "streams/prices")
		item(`"Amount":2,`)
		sub.stop()
		sub = c.follow("abcdefgh.5", "streams/prices") // an event ID from another server
		sub.expect(`"kind":"gap","why":"`, `"kind":"ready"`)

		c.want(200, `"ok":true`, "POST", "api/streams/orders", `{"Amount":7,"Currency":"EUR"}`)
		if got, err := orders.Recv(t.Context()); err != nil || got.Amount != 7 {
			t.Errorf("got %+v, %v", got, err)
		}
		c.want(400, `"field":"Amount"`, "POST", "api/streams/orders", `{"Amount":"7"}`)
		text := c.want(503, `no node has a stream \"unknown\"; available: \"orders\", \"prices\"`, "POST", "api/streams/unknown?timeout=300ms", `1`)
		if !strings.Contains(text, `"effect":"none"`) {
			t.Errorf("got %s", text)
		}
		c.want(404, `no node has a stream \"order\"; available: \"orders\", \"prices\"`, "POST", "api/streams/order", `1`)
		for text := ""; text != `{"names":["orders","prices"]}`; time.Sleep(10 * time.Millisecond) { // The mistyped names leave no streams behind.
			text = c.want(200, `"prices"`, "GET", "api/streams", "")
		}
		wrong.expect(`"kind":"ready"`, `"kind":"offline","why":"no node has a stream \"price\"; available: `)
	})
}

// The number of producers is limited, so that clients cannot fill the node's peer entry.
func TestProducerLimit(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		h := Handler(gateway).(*server)
		h.limits.streams = 2
		c := serveHandler(t, gateway, h)
		for _, name := range []string{"a", "b", "a", "c", "d"} {
			must[*streams.Consumer[json.RawMessage]](t)(streams.ConsumeJSON(gateway, name))
			c.want(200, `"ok":true`, "POST", "api/streams/"+name, "1")
		}
		for text := ""; text != `{"names":["c","d"]}`; time.Sleep(10 * time.Millisecond) {
			text = c.want(200, `"d"`, "GET", "api/streams", "")
		}
		if _, err := h.producers.get("c"); err != nil {
			t.Fatal(err)
		}
		if _, err := h.producers.get("d"); err != nil {
			t.Fatal(err)
		}
		c.want(429, "too many streams", "POST", "api/streams/e", "1")
	})
}

// A subscriber that resumes in another history of a collection gets a reset and all later changes, regardless of its
// position.
func TestResumeInAnotherHistoryResets(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		newHistory := func(value string, writes int) (*client, func(string)) {
			program, gateway := twoNodes(t)
			m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "m"))
			put := func(value string) {
				if _, err := m.Put(t.Context(), "k", value); err != nil {
					t.Fatal(err)
				}
			}
			for range writes {
				put(value)
			}
			c := serve(t, gateway)
			c.want(200, value, "GET", "api/maps/m?key=k&strong", "")
			return c, put
		}
		before, _ := newHistory("old", 50)
		after, put := newHistory("new", 2)
		var returned []*eventReader
		for _, of := range [][]string{{"maps/m"}, {"maps/m/k"}, {"maps/m", "&changes"}, {"maps/m/k", "&changes"}} {
			l := before.follow("", of...)
			for !strings.Contains(l.next(), `"kind":"ready"`) {
			}
			returned = append(returned, after.follow(l.id, of...), after.follow("zzzz.zzzz", of...))
		}
		for _, l := range returned {
			l.expect(`"kind":"reset"`, `"new":"new"`, `"kind":"ready"`)
		}
		put("newer")
		for _, l := range returned {
			l.expect(`"new":"newer"`)
		}
	})
}
