package browser

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
)

// focusInView is true if an element of the content has the focus, and is in the window.
const focusInView = `((e, r = e.getBoundingClientRect()) => e.matches("main *") && r.top >= 0 && r.bottom <= innerHeight)(document.activeElement)`

// activate presses a button with the keyboard.
func (t *tab) activate(label string) {
	t.t.Helper()
	t.wait("the button "+label, "((e) => e && !e.focus())("+enabledButton(":is(dialog[open], body:not(:has(dialog[open])))", label)+")")
	t.press("Enter")
}

// The page states the true effect of an action, and stays usable when the data changes elsewhere.
func TestOperatorTasks(t *testing.T) {
	tier.Need(t, tier.CI, "drives a browser for many seconds")
	c, ctx := openConsole(t), t.Context()
	page := c.signIn("", "write:*")
	page.shows("Overview")
	run := func(name string, test func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			c.t = t
			test(t)
		})
	}
	openQueue := func(t *testing.T, name string, failed int) *jobs.Queue[invoice] {
		q := must(jobs.Open[invoice](c.net, name, collections.ExpectMembers(1)))
		failJobs(t, q, 1, failed)
		page.visit("collections/queue/" + name + "?state=failed")
		return q
	}

	run("move past a hung item", func(t *testing.T) {
		workers := openLog(t, c, "hung", 602).Workers("billing")
		must(workers.Take(ctx, time.Hour))
		for range 100 {
			check(must(workers.Take(ctx, time.Hour)).Done(ctx))
		}
		page.visit("collections/log/hung")
		page.click("Move billing")
		for position, effect := range map[string]string{"next": "603, skips 502 items, and repeats 0", "oldest": "1, skips 0 items, and repeats 100"} {
			page.enter("dialog input", position)
			page.shows("from offset 1 to " + effect)
		}
		page.enter("dialog input", "2")
		page.shows("skips 1 item, and repeats 0 items")
		page.answer("Move")
		page.shows("Moved “billing” from offset 1 to 2. It skips 1 item and repeats 0 items")
		hung := must(workers.Take(ctx, time.Hour))
		if offset := hung.Item().Offset; offset != 102 {
			t.Fatalf("the group continues at offset %d, want 102", offset)
		}

		// If the item completes before the confirmation, the same move would repeat the next one.
		check(must(workers.Take(ctx, time.Hour)).Done(ctx))
		page.click("Move billing")
		page.enter("dialog input", "103")
		page.shows("skips 1 item, and repeats 0 items")
		check(hung.Done(ctx))
		page.answer("Move")
		page.shows("skips 0 items, and repeats 1 item[^]*was not moved")
		page.answer("Cancel")
	})

	run("purge spares a job that has failed again", func(t *testing.T) {
		q := openQueue(t, "again", 9)
		page.click("Purge all")
		page.shows("has 9 failed jobs")
		for key, cause := range map[string]string{"f003": "expired", "f004": "declined"} { // The second job repeats its error.
			must(q.Retry(ctx, key))
			check(must(q.Client().Take(ctx, time.Minute)).Fail(ctx, jobs.Permanent(errors.New(cause))))
		}
		page.answer("Purge")
		page.shows("Purged 7 of 9 jobs")
		expectJobs(t, q, 0, 0, 2)
	})

	run("deleted job leaves the selection", func(t *testing.T) {
		q := openQueue(t, "selected", 52)
		page.lists("Jobs", "f001 … f050")
		page.selectJobs("f001", "f002", "f003")
		page.click("Next →")
		page.shows("Delete 3[^]*f051")
		must(q.Remove(ctx, "f001"))
		page.shows("Delete 2")
		must(q.Remove(ctx, "f002"))
		must(q.Remove(ctx, "f003"))
		page.shows("Purge all")
	})

	run("focus", func(t *testing.T) {
		openQueue(t, "keyboard", 52)
		page.visit("")
		page.wait("the queue", "document.querySelector('[aria-label=Queues] a[href$=keyboard]')")
		page.enter("#find", "keyboard")
		page.shows("f001")
		page.wait("the focus on the result", "document.activeElement.matches('h1') && document.activeElement.textContent === 'keyboard'")
		page.click("Failed")
		for _, step := range []struct{ buttons, result string }{
			{"Next →", "f051"}, {"← Previous", "f001"}, {"Retry f001", "Retried 1 job"}, {"Purge all,Purge", "Purged 51 jobs"},
			{"Ready,Delete f001,Delete", "Deleted 1 job"},
		} {
			for label := range strings.SplitSeq(step.buttons, ",") {
				page.activate(label)
			}
			page.shows(step.result)
			page.wait("the focus after "+step.buttons, focusInView)
		}
	})

	run("search without results", func(t *testing.T) {
		page.write("#find", "f001")
		page.shows("No results\\s+Keys and values are not searched")
		page.press("Escape")
	})

	run("phone", func(t *testing.T) {
		openQueue(t, "phone", 3)
		page.size(390, 667, true)
		defer page.size(1280, 800, false)
		page.shows("ha(s|ve) dead letters")
		page.showsInWindow("tbody tr", "f001")
		page.wait("the whole access", "((e) => e.innerText === 'Read and write' && e.scrollWidth <= e.clientWidth && e.scrollHeight <= e.clientHeight)(document.querySelector('.holder'))")
		page.photograph("phone-queue")
	})

	run("reload with a draft", func(t *testing.T) {
		openMap(t, c, "draft", 1)
		page.visit("collections/map/draft")
		const asks = "!dispatchEvent(new Event('beforeunload', {cancelable: true}))"
		page.click("Edit k000")
		page.wait("no question for an unchanged value", "document.querySelector('.edit') && !"+asks)
		page.write(".edit textarea", "mine")
		page.wait("a question", asks)
		page.press("Escape")
		page.wait("no question without a draft", "!"+asks)
	})

	run("rejected token", func(t *testing.T) {
		page.navigate(c.url + "/?token=wrong#/nodes")
		page.showsLogin("The login failed")
		page.wait("an address without the token", "location.search === '' && location.hash === '#/nodes'")
	})
}

// A filter stays visible if its list becomes too short to get one.
func TestFilterOutlastsShrinkingList(t *testing.T) {
	c := openConsole(t)
	var last *collections.Map[string, string]
	for i := range 9 {
		last = openMap(t, c, fmt.Sprint("map", i), 0)
	}
	page := c.signIn("collections")
	page.write(".filter", "map8")
	page.wait("one row", "document.querySelectorAll('tbody tr').length === 1")
	check(last.Close())
	page.wait("the filter of eight collections", "document.querySelector('.title .kind').textContent === '8' && document.querySelector('.filter')?.value === 'map8'")
	page.write(".filter", " ")
	page.wait("eight rows", "document.querySelectorAll('tbody tr').length === 8")
}

// The page gives the reason for an outage of its server, and removes the errors of that outage afterwards.
func TestOutageOfServer(t *testing.T) {
	network := newFakeNetwork(6)
	for i := range network.nodes {
		network.nodes[i].HTTP = []string{"javascript:void 0", "http://127.0.0.1:1/"}[i%2]
	}
	files := serveStates(t, network).Config.Handler
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			http.Error(w, `{"message": "the list of revoked tokens has no quorum"}`, http.StatusServiceUnavailable)
			return
		}
		files.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	page := openBrowser(t).open(server.URL)
	page.shows("Sign out")
	page.shows("host-000")
	down.Store(true)
	server.CloseClientConnections()
	page.shows(`No connection since .*status 503 \(the list of revoked tokens has no quorum\)`)
	page.wait("links only to HTTP addresses", "((links) => links.length > 0 && links.every((a) => a.protocol === 'http:'))([...document.querySelectorAll('#lost a')])")
	page.signOut()
	page.click("Close the message")
	page.wait("no error", "!document.querySelector('.refused')")
	page.signOut()
	page.shows("You are still signed in")
	down.Store(false)
	page.wait("no error after the outage", "document.getElementById('lost').hidden && !document.querySelector('.refused')")
}
