package browser

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

func TestConsoleBrowsesLog(t *testing.T) {
	c, ctx := openConsole(t), t.Context()
	log := must(collections.NewLog[string](c.net, "orders", collections.ExpectMembers(1)))
	appendItems := func(n int) {
		items := make([]string, n)
		for i := range items {
			items[i] = fmt.Sprintf("order %d\n%s", i, markup)
		}
		must(log.Append(ctx, items...))
	}
	appendItems(40)
	time.Sleep(5 * time.Millisecond) // Item times have a resolution of a millisecond.
	appendItems(20)
	page := c.signIn("collections/log/orders")
	page.must("Emulation.setTimezoneOverride", object{"timezoneId": "Asia/Kolkata"}, nil)
	page.lists("Items", "60 59 … 36")
	appendItems(2)
	page.lists("Items", "62 … 38")

	// Opening an item stops following, so the item stays in place.
	page.click("Details of 41")
	appendItems(30)
	page.shows(`Value\s+order 0\n<img src[^]*Offsets\s+1 to 92`)
	page.lists("Items", "62 … 38")
	var appended string
	check(page.eval(`/Appended\s+(.*)/.exec(document.body.innerText)[1]`, &appended))
	page.expectClean()
	page.click("← Older")
	page.lists("Items", "37 … 13")
	page.click("← Older")
	page.lists("Items", "12 … 1")
	page.click("Newer →")
	page.lists("Items", "37 … 13")

	const input = "input[name=position]"
	page.enter(input, appended)
	page.lists("Items", "41 42 … 65")
	page.enter(input, " ７ ")
	page.lists("Items", "7 … 31")
	page.enter(input, "2026-02-30")
	page.wait("why the position is invalid", "document.activeElement.validationMessage")
	page.enter(input, "1,000")
	page.shows("the next offset is 93")
	page.click("Oldest")
	page.lists("Items", "1 … 25")

	// The end of the log is visible even if 25 items do not fit into a response.
	for range 8 {
		must(log.Append(ctx, strings.Repeat("x", 900<<10)))
	}
	check(page.eval("performance.clearResourceTimings()", nil))
	page.click("Follow")
	page.lists("Items", "100 99 …")
	page.wait("the items after two large responses", "new Set(performance.getEntriesByType('resource').filter((r) => r.name.includes('/items') && r.decodedBodySize > 1e6).map((r) => r.name)).size <= 2")
	check(log.SetRetention(ctx, collections.KeepBytes(1<<20)))
	page.shows(`Offsets\s+(9\d|100) to 100`)
	page.enter(input, appended)
	page.shows(`The items before offset \d+ have been removed`)
	page.expectClean()
}

func TestConsoleManagesConsumers(t *testing.T) {
	c, ctx := openConsole(t), t.Context()
	log := must(collections.NewLog[invoice](c.net, "orders", collections.ExpectMembers(1)))
	for i := range 30 {
		must(log.Append(ctx, invoice{ID: uint64(i), Lines: []string{"rent", markup}}))
	}
	const cursor = "audit/" + markup
	check(log.Cursor(cursor).Seek(ctx, collections.AtOffset(20)))
	workers := log.Workers("billing", collections.OrderBy("ID"))
	for range 3 {
		check(must(workers.Take(ctx, time.Minute)).Fail(ctx, collections.Permanent(errors.New("declined: "+markup))))
	}

	page := c.signIn("collections/log/orders", "produce:orders")
	page.click("Show the dead letters of billing")
	page.lists("Dead letters", "1 2 3")
	page.wait("no actions", "document.body.innerText.includes('read only') && !document.querySelector('.acts') && !document.body.innerText.includes('Purge')")
	page.navigate("about:blank")

	page = c.signIn("collections/log/orders", "consume:log/orders")
	page.click("Show the items of " + cursor + " from offset 20")
	page.lists("Items", "20 … 30")
	page.photograph("log")
	page.click("Show the dead letters of billing")
	page.click("Details of 2")
	page.shows(`Last error\s+declined: <img[^]*Attempts\s+1[^]*Value\s+{\s+"ID": 1,`)
	page.photograph("log-dead-letters")
	page.expectClean()
	page.click("Retry 2")
	page.lists("Dead letters", "1 3")
	page.click("Purge all")
	page.answer("Purge")
	page.shows("Purged 2 dead letters")

	page.click("Move " + cursor)
	page.photograph("move")
	page.press("5", "Escape")
	page.click("Move " + cursor)
	page.enter("dialog input", "yesterday")
	page.shows("Enter a position")
	if got := must(log.Info(ctx)).Cursors[0].Offset; got != 20 {
		t.Fatalf("the cursor has moved to %d without a confirmation", got)
	}
	page.enter("dialog input", "12")
	page.shows("from offset 20 to 12, and repeats 8 items")
	page.answer("Move")
	page.shows(`cursor\s+12\s+19 items`)
	page.click("Move billing")
	page.enter("dialog input", "next")
	page.shows("loses 0 claimed items and 0 dead letters")
	page.answer("Move")
	page.shows(`worker group\s+31\s+0 items`)
	page.expectClean()
}
