package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// The page combines the latest events in each state with older events that it fetches once. It shows times in messages
// in the browser's time zone.
func TestBriefStatesAreMerged(t *testing.T) {
	browser := openBrowser(t)
	files, network := serveFakeNetwork(t, 3).Config.Handler, newFakeNetwork(3)
	for range 200 {
		network.next()
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/follow":
			w.WriteHeader(http.StatusBadGateway)
		case "/api/status":
			var state map[string]any
			text := strings.ReplaceAll(string(network.next()), "its process has exited", "it has been unreachable since 2030-01-02 15:04:05 UTC")
			if err := json.Unmarshal([]byte(text), &state); err != nil {
				t.Error(err)
			}
			if events := state["events"].([]any); r.URL.Query().Has("brief") {
				state["events"] = events[:5]
			}
			json.NewEncoder(w).Encode(state)
		default:
			files.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	page := browser.open("about:blank")
	page.must("Emulation.setTimezoneOverride", object{"timezoneId": "Asia/Tokyo"}, nil)
	page.navigate(server.URL + "/#/events")
	page.wait("all events", "document.querySelectorAll('.events li').length > 50")
	page.wait("the time in Tokyo", "document.querySelector('main').textContent.includes('since 3 Jan 00:04:05')")
}

// A hidden tab closes its event stream, because all tabs share a limit of six connections per server.
func TestHiddenTabPolls(t *testing.T) {
	browser := openBrowser(t)
	files := serveFakeNetwork(t, 3).Config.Handler
	var subscribers, polls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/follow":
			subscribers.Add(1)
			defer subscribers.Add(-1)
		case "/api/status":
			polls.Add(1)
		}
		files.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	page := browser.open(server.URL)
	await := func(what string, ok func() bool) {
		t.Helper()
		for deadline := time.Now().Add(timeout); !ok(); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("not within %v: %s; %d subscribers, %d polls", timeout, what, subscribers.Load(), polls.Load())
			}
		}
	}
	show := func(hidden bool) {
		page.eval(fmt.Sprintf("Object.defineProperty(document, 'hidden', { value: %v, configurable: true }); document.dispatchEvent(new Event('visibilitychange', { bubbles: true })); 0", hidden), nil)
	}
	page.wait("the nodes", "document.querySelectorAll('.tile').length === 3")
	await("the page subscribes to the status", func() bool { return subscribers.Load() == 1 })
	before := polls.Load()
	show(true)
	await("the hidden page polls", func() bool { return subscribers.Load() == 0 && polls.Load() > before })
	show(false)
	await("the page subscribes again", func() bool { return subscribers.Load() == 1 })
}

// The page backs off when a proxy closes each event stream immediately.
func TestReconnectBacksOff(t *testing.T) {
	browser := openBrowser(t)
	files, network := serveFakeNetwork(t, 3).Config.Handler, newFakeNetwork(3)
	started := make(chan time.Time, 1000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/follow" {
			files.ServeHTTP(w, r)
			return
		}
		started <- time.Now()
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "data: {\"of\":\"status\",\"kind\":\"status\",\"value\":%s}\n\n", network.next())
	}))
	t.Cleanup(server.Close)
	browser.open(server.URL)
	first := <-started
	<-started
	if took := (<-started).Sub(first); took < 900*time.Millisecond { // two backoffs of 500 ms
		t.Errorf("three streams within %v", took)
	}
}
