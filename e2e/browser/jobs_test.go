package browser

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/web"
)

// The page summarizes the jobs of a queue, shows a job's error as text, and has a view for a keyed lock.
func TestPageShowsJobsAndKeyedLocks(t *testing.T) {
	browser := openBrowser(t)
	net, ctx := openNode(t), t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	q, err := collections.NewPriorityQueue[int, string, string](net, "mails")
	check(nil, err)
	check(q.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1}))
	check(q.Push(ctx, 1, "alice", "hello"))
	working, stop := context.WithCancel(ctx)
	defer stop()
	check(nil, q.RunPool(working, collections.Pool{}, func(context.Context, *collections.Job[int, string, string]) error {
		stop()
		return errors.New("<b>no route</b> to host")
	}))
	check(q.Push(ctx, 1, "bob", "hello"))
	check(q.Push(ctx, 1, "carol", "hello"))
	lock, err := collections.NewKeyedLock(net, "orders")
	check(nil, err)
	check(lock.Acquire(ctx, "17"))

	server := httptest.NewServer(web.Handler(net))
	t.Cleanup(func() {
		net.Close() // closes the event streams
		server.Close()
	})
	page := browser.open(server.URL + "/#/collections/queue/mails")
	page.wait("the summary", `/Ready\s+2\s[^]*warning\s+Failed\s+1\s[^]*Oldest ready[^]*Completed\s+0\s[^]*Failed attempts\s+1\s[^]*Last error.*\s.*<b>no route<\/b>/.test(document.body.innerText)`)
	page.wait("the jobs", `document.body.innerText.includes("failed after 1 attempt")`)
	page.navigate(server.URL + "/#/collections/keyedlock/orders")
	page.wait("the keyed lock", `/Held keys\s+1/.test(document.body.innerText)`)
	if errs := page.takeErrors(); len(errs) > 0 {
		t.Errorf("the page logged %q", errs)
	}
}
