package browser

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/web"
)

// The page does not append twice when the user retries a write whose response was lost in a restart. It also does not
// send a name that a proxy would rewrite to address another collection.
func TestPageBehindProxy(t *testing.T) {
	browser := openBrowser(t)
	net := openNode(t)
	list, err := collections.NewVec[string](net, "lines")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := list.PushBack(t.Context(), "first"); err != nil {
		t.Fatal(err)
	}
	before, after := web.Handler(net), web.Handler(net)
	var restarted atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawPath != "" { // as nginx does
			r.URL.Path, r.URL.RawPath = (&url.URL{Path: "/"}).JoinPath(r.URL.Path).Path, ""
		}
		switch {
		case restarted.Load():
			after.ServeHTTP(w, r)
		case r.Method == http.MethodPost:
			before.ServeHTTP(httptest.NewRecorder(), r)
			restarted.Store(true)
			w.(http.Flusher).Flush() // The response breaks off after its headers.
			panic(http.ErrAbortHandler)
		default:
			before.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		net.Close() // closes the event streams
		proxy.Close()
	})
	var notices []string
	page := browser.open(proxy.URL + "/")
	page.wait("the page", "document.querySelector('main')")
	err = page.eval(`(async () => {
		const { CollectionClient } = await import("/page/collection-client.js");
		const notices = [];
		for (const [name, clicks] of [["lines", 2], ["shop/../lines", 1]]) {
			const client = new CollectionClient("vec", name, () => {});
			await client.read();
			let notice;
			for (let i = 0; i < clicks; i++) {
				notice = await client.add("", "second").catch((error) => error.message);
			}
			notices.push(notice);
			client.close();
		}
		return notices;
	})()`, &notices)
	if err != nil {
		t.Fatal(err)
	}
	if err := list.Strong(t.Context()); err != nil {
		t.Fatal(err)
	}
	if list.Len() != 2 || !strings.Contains(notices[0], "may have been applied") || !strings.Contains(notices[1], "proxy decodes paths") {
		t.Errorf("the list has %d elements, want 2; the page shows %q", list.Len(), notices)
	}
}
