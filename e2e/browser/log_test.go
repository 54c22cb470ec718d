package browser

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/web"
)

// The page shows the lag of a log's consumers with their names as text, and warns before one of them loses items.
func TestPageShowsLogConsumers(t *testing.T) {
	browser := openBrowser(t)
	net, ctx := openNode(t), t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	log, err := collections.NewLog[string](net, "orders", collections.KeepBytes(1<<20))
	check(nil, err)
	appendItems := func(n int) {
		for range n {
			check(log.Append(ctx, strings.Repeat("x", 10<<10)))
		}
	}
	appendItems(3)
	check(nil, log.Cursor("<b>audit</b>").Seek(ctx, collections.AtOffset(2)))

	server := httptest.NewServer(web.Handler(net))
	t.Cleanup(func() {
		net.Close() // closes the event streams
		server.Close()
	})
	page := browser.open(server.URL + "/#/collections/log/orders")
	page.wait("the lag", `/<b>audit<\/b>\s+cursor\s+2\s+2 items\s+\d+s\s+2 %\s+no reader[^]*Offsets\s+1 to 3[^]*Size limit\s+1\.0 MiB/.test(document.body.innerText)`)
	appendItems(80)
	page.wait("the warning", `/has a consumer that is about to lose items[^]*82 items/.test(document.body.innerText)`)
	check(nil, log.SetRetention(ctx, collections.KeepUnread()))
	page.shows(`fills the log; no reader[^]*Unread items\s+kept`)
	check(nil, log.SetRetention(ctx, collections.DiscardUnread()))
	appendItems(80)
	page.wait("the loss", `/has a consumer that has lost items[^]*\d+ items lost/.test(document.body.innerText)`)
	if errs := page.takeErrors(); len(errs) > 0 {
		t.Errorf("the page logged %q", errs)
	}
}
