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

// point is a position in the viewport.
type point struct{ X, Y float64 }

// aim waits for an enabled button, scrolls it into view, and returns its center. It looks only in the dialog if that is open.
func (t *tab) aim(label string) (p point) {
	t.t.Helper()
	// The status arrives at any time, and a problem in it would move the button before the click.
	check(t.eval(`{ const s = new CSSStyleSheet(); s.replaceSync(".problems, .bare { display: none }"); document.adoptedStyleSheets = [s]; }`, nil))
	button := enabledButton(":is(dialog[open], body:not(:has(dialog[open])))", label)
	t.wait("the button "+label, "window.aimed = "+button)
	check(t.eval("aimed.scrollIntoView({block: 'center'}), ((r) => ({X: r.x + r.width / 2, Y: r.y + r.height / 2}))(aimed.getBoundingClientRect())", &p))
	return p
}

// mouse clicks at a point. count is 2 for the second click of a double click. The page sees at as the time of the click.
func (t *tab) mouse(p point, count int, at time.Time) {
	t.t.Helper()
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		t.must("Input.dispatchMouseEvent", object{"type": kind, "x": p.X, "y": p.Y, "button": "left", "clickCount": count, "timestamp": float64(at.UnixMilli()) / 1000}, nil)
	}
}

// doubleClick clicks a button, and 150 ms later whatever is then in its place.
func (t *tab) doubleClick(label string) {
	t.t.Helper()
	p := t.aim(label)
	t.mouse(p, 1, time.Now())
	time.Sleep(150 * time.Millisecond)
	t.mouse(p, 2, time.Now())
}

// showsInWindow waits until an element that a selector matches is completely in the window, and its text matches a pattern.
func (t *tab) showsInWindow(selector, pattern string) {
	t.t.Helper()
	t.wait(pattern+" in the window", fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => new RegExp(%q).test(e.innerText) &&
		e.getBoundingClientRect().top >= document.getElementById("top").offsetHeight && e.getBoundingClientRect().bottom <= innerHeight)`, selector, pattern))
}

// visit opens another view, and returns once the page has left the previous one.
func (t *tab) visit(view string) {
	check(t.eval(fmt.Sprintf("new Promise((done) => { addEventListener('hashchange', () => done(), {once: true}); location.hash = %q; })", "#/"+view), nil))
}

// failJobs enqueues jobs with the keys f001, f002 and so on, and makes them dead letters. The queue must have no ready jobs.
func failJobs(t *testing.T, q *jobs.Queue[invoice], first, last int) {
	for i := first; i <= last; i++ {
		must(q.Enqueue(t.Context(), invoice{ID: uint64(i)}, jobs.Key(fmt.Sprintf("f%03d", i))))
		check(must(q.Client().Take(t.Context(), time.Minute)).Fail(t.Context(), jobs.Permanent(errors.New("declined"))))
	}
}

// failItems makes the next n items of a worker group dead letters.
func failItems(t *testing.T, workers *collections.Workers[string], n int) {
	for range n {
		check(must(workers.Take(t.Context(), time.Minute)).Fail(t.Context(), collections.Permanent(errors.New("declined"))))
	}
}

// openLog returns a log with n items.
func openLog(t *testing.T, c *console, name string, n int) *collections.Log[string] {
	log := must(collections.NewLog[string](c.net, name, collections.ExpectMembers(1)))
	must(log.Append(t.Context(), strings.Fields(strings.Repeat("order ", n))...))
	return log
}

// openMap returns a map with the keys k000, k001 and so on, whose values are "old".
func openMap(t *testing.T, c *console, name string, n int) *collections.Map[string, string] {
	m := must(collections.NewMap[string, string](c.net, name, collections.ExpectMembers(1)))
	for i := range n {
		must(m.Put(t.Context(), fmt.Sprintf("k%03d", i), "old"))
	}
	return m
}

func expectValue(t *testing.T, m *collections.Map[string, string], key, want string) {
	t.Helper()
	check(m.Strong(t.Context()))
	if got, _ := m.Get(key); got != want {
		t.Fatalf("the key %s has the value %q, want %q", key, got, want)
	}
}

// slowConsole delays each response by 300 ms, and counts the writes.
type slowConsole struct {
	*console
	page   *tab
	writes atomic.Int32
}

func openSlowConsole(t *testing.T) *slowConsole {
	tier.Need(t, tier.CI, "drives a browser for many seconds")
	c := &slowConsole{console: openConsole(t)}
	c.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != http.MethodGet && r.Method != http.MethodOptions {
			c.writes.Add(1)
		}
		time.Sleep(300 * time.Millisecond)
		next.ServeHTTP(w, r)
	}))
	return c
}

// writesOnce double-clicks each button in turn, and checks that only the last one writes, once, with the given report.
func (c *slowConsole) writesOnce(report string, buttons ...string) {
	c.t.Helper()
	for _, label := range buttons {
		c.page.aim(label)
		if n := c.writes.Load(); n != 0 {
			c.t.Fatalf("the page has sent %d writes before the click on %s", n, label)
		}
		c.page.doubleClick(label)
	}
	c.page.wait("the end of the action", "!document.querySelector('[aria-disabled], dialog[open]')")
	if n := c.writes.Swap(0); n != 1 {
		c.t.Fatalf("double clicks on %q have sent %d writes", buttons, n)
	}
	c.page.showsInWindow(".outcome", report)
}

func TestDoubleClicksWriteOnce(t *testing.T) {
	t.Parallel()
	t.Run("elements", func(t *testing.T) {
		t.Parallel()
		c, ctx := openSlowConsole(t), t.Context()
		list := must(collections.NewVec[string](c.net, "list", collections.ExpectMembers(1)))
		m := openMap(t, c.console, "map", 3)
		c.page = c.signIn("collections/vec/list", "write:*")
		c.page.write(".add [name=value]", "once")
		c.writesOnce("Added the element", "Add")

		c.page.visit("collections/map/map")
		c.page.doubleClick("Delete k000")
		c.page.shows(`Delete k000\?[^]*old[^]*Cancel`)
		c.page.press("Escape")
		c.page.wait("no dialog", "!document.querySelector('dialog[open]')")
		c.writesOnce("Deleted “k001”", "Delete k001", "Delete")
		c.page.doubleClick("Edit k002")
		c.page.write(".edit textarea", "mine")
		c.writesOnce("Saved", "Save")
		c.page.click("Edit k002")
		c.page.write(".edit textarea", "mine again")
		must(m.Put(ctx, "k002", "theirs"))
		c.page.click("Save")
		c.page.aim("Overwrite")
		c.writes.Store(0)
		c.writesOnce("Saved", "Overwrite")
		expectValue(t, m, "k002", "mine again")
		check(list.Strong(ctx))
		if list.Len() != 1 || m.Len() != 2 {
			t.Errorf("the list has %d elements and the map %d, want 1 and 2", list.Len(), m.Len())
		}
	})

	t.Run("jobs", func(t *testing.T) {
		t.Parallel()
		c := openSlowConsole(t)
		q := must(jobs.Open[invoice](c.net, "invoices", collections.ExpectMembers(1)))
		failJobs(t, q, 1, 8)
		c.page = c.signIn("collections/queue/invoices", "write:*")
		c.page.click("Failed")
		c.page.shows("Failed jobs[^]*f001")
		c.writesOnce("Retried 1 job", "Retry f001")
		c.writesOnce("Deleted 1 job", "Delete f002", "Delete")
		c.page.selectJobs("f003", "f004")
		c.writesOnce("Retried 2 jobs", "Retry 2")
		c.page.selectJobs("f005", "f006")
		c.writesOnce("Deleted 2 jobs", "Delete 2", "Delete")
		c.writesOnce("Retried 2 jobs", "Retry all", "Retry")
		expectJobs(t, q, 5, 0, 0)
	})

	t.Run("queue", func(t *testing.T) {
		t.Parallel()
		c := openSlowConsole(t)
		q := must(jobs.Open[invoice](c.net, "invoices", collections.ExpectMembers(1)))
		for _, name := range []string{"a", "b"} {
			check(q.SetSchedule(t.Context(), jobs.Schedule{Name: name, Every: 9000 * time.Hour}, invoice{}))
		}
		c.page = c.signIn("collections/queue/invoices", "write:*")
		c.page.write(".add input", `{"ID": 7}`)
		c.writesOnce("Enqueued", "Enqueue")
		c.writesOnce("Purged 1 job", "Purge all", "Purge")
		c.writesOnce("Paused the queue", "Pause queue", "Pause")
		c.writesOnce("Resumed the queue", "Resume queue")
		c.writesOnce("Paused the schedule", "Pause the schedule a")
		c.writesOnce("Resumed the schedule", "Resume the schedule a")
		c.writesOnce("Deleted the schedule", "Delete the schedule a", "Delete")
		expectJobs(t, q, 0, 0, 0)
		if all := must(q.Client().Schedules(t.Context())); len(all) != 1 || all[0].Paused {
			t.Errorf("the schedules are %+v", all)
		}
	})

	t.Run("log", func(t *testing.T) {
		t.Parallel()
		c := openSlowConsole(t)
		log := openLog(t, c.console, "orders", 9)
		workers := log.Workers("billing")
		failItems(t, workers, 3)
		c.page = c.signIn("collections/log/orders", "write:*")
		c.page.click("Show the dead letters of billing")
		c.writesOnce("Retried 1 dead letter", "Retry 1")
		c.writesOnce("Retried 2 dead letters", "Retry all", "Retry")
		failItems(t, workers, 3)
		c.writesOnce("Purged 3 dead letters", "Purge all", "Purge")
		c.page.doubleClick("Move billing")
		c.page.write("dialog input", "7")
		c.page.answer("Preview")
		c.writesOnce("from offset 4 to 7", "Move")
	})
}

// An action applies to what the user has seen, and otherwise shows both versions.
func TestActionsApplyToWhatWasSeen(t *testing.T) {
	t.Parallel()
	tier.Need(t, tier.CI, "drives a browser for many seconds")
	c, ctx := openConsole(t), t.Context()
	page := c.signIn("", "write:*")
	page.shows("Nodes")
	// The subtests share the tab, and each has its own collection.
	run := func(name string, test func(t *testing.T)) {
		t.Run(name, func(sub *testing.T) {
			c.t = sub
			defer func() { c.t = t }()
			test(sub)
		})
	}

	run("conflict in the editor", func(t *testing.T) {
		m := openMap(t, c, "conflict", 70)
		page.visit("collections/map/conflict")
		page.aim("Edit k060")
		page.click("Edit k060")
		page.write(".edit textarea", "mine")
		must(m.Put(ctx, "k060", "theirs"))
		for range 2 {
			page.click("Save")
			page.wait("the focus in the editor", "!document.querySelector('[aria-disabled]') && document.activeElement.value === 'mine'")
			page.showsInWindow(".refused", `changed elsewhere[^]*theirs`)
			expectValue(t, m, "k060", "theirs")
		}
		page.photograph("conflict")
		check(page.eval("document.querySelector('.edit input').click()", nil)) // The draft is not JSON.
		page.click("Overwrite")
		page.showsInWindow(".edit .refused", `^(?!Collections|Groups|Codec)[^]*The write was not applied`)
		expectValue(t, m, "k060", "theirs")
	})

	run("draft", func(t *testing.T) {
		m := openMap(t, c, "draft", 100)
		page.visit("collections/map/draft")
		page.click("Edit k099")
		page.write(".edit textarea", "mine")
		const kept = "document.querySelector('.edit textarea')?.value === 'mine'"
		must(m.Put(ctx, "a", "first"))
		page.shows("first[^]*Next")
		page.wait("the draft", kept)
		page.click("Edit k001")
		page.shows("Save or cancel this draft")
		page.visit("nodes")
		page.wait("another view", "!document.querySelector('.edit')")
		must(m.Delete(ctx, "k099"))
		page.visit("collections/map/draft")
		page.wait("the draft", kept)
		page.click("Save")
		page.showsInWindow(".refused", "deleted elsewhere")
		expectValue(t, m, "k099", "")
		page.click("Add again")
		page.shows("Saved")
		expectValue(t, m, "k099", "mine")
	})

	run("delete", func(t *testing.T) {
		m := openMap(t, c, "delete", 2)
		page.visit("collections/map/delete")
		page.aim("Delete k001")
		check(page.eval("aimed.focus()", nil))
		page.press("ArrowUp", "Enter")
		page.shows(`Delete k000\?`)
		must(m.Put(ctx, "k000", "theirs"))
		page.answer("Delete")
		page.showsInWindow("dialog", `nothing was deleted[^]*Before\s+old\s+Now\s+theirs`)
		page.photograph("delete-conflict")
		expectValue(t, m, "k000", "theirs")
		page.answer("Delete")
		page.shows("Deleted “k000”")
		expectValue(t, m, "k000", "")
		page.wait("the focus in the next row", "document.activeElement.textContent === 'k001'")
		must(m.Put(ctx, "k001 ", "similar"))
		page.shows(`"k001 "`)
	})

	run("element that moves in a list", func(t *testing.T) {
		list := must(collections.NewVec[string](c.net, "shifts", collections.ExpectMembers(1)))
		for _, element := range []string{"a", "b", "c"} {
			must(list.PushBack(ctx, element))
		}
		page.visit("collections/vec/shifts")
		page.click("Edit 1")
		page.write(".edit textarea", "B")
		must(list.PopFront(ctx))
		page.click("Save")
		page.shows(`changed, moved or deleted[^]*position\s+c`)
		if strings.Contains(page.text(), "Overwrite") {
			t.Error("the page offers to overwrite the neighbor")
		}
	})

	run("unknown outcome", func(t *testing.T) {
		list := must(collections.NewVec[string](c.net, "unknown", collections.ExpectMembers(1)))
		must(list.PushBack(ctx, "first"))
		var writes atomic.Int32
		release := make(chan struct{}, 2)
		c.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method != http.MethodPost {
				next.ServeHTTP(w, r)
				return
			}
			n := writes.Add(1)
			if n != 2 {
				select {
				case <-release:
				case <-r.Context().Done():
				}
			}
			if n > 2 {
				next.ServeHTTP(w, r)
				return
			}
			if n == 1 {
				next.ServeHTTP(httptest.NewRecorder(), r)
			}
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintf(w, `{"message": "outage %d", "effect": %q}`, n, []string{"unknown", "none"}[n-1])
		}))
		defer c.intercept.Store(nil)
		page.visit("collections/vec/unknown")
		page.enter(".add [name=value]", "once")
		page.shows("Waiting for the server")
		page.visit("nodes")
		release <- struct{}{}
		page.shows(`unknown:\s+Outage 1. The write may have been applied`)
		page.click("Close the message")

		page.visit("collections/vec/unknown")
		page.click("Add")
		page.shows("Outage 2. The write may have been applied")
		page.enter(".add [name=value]", "once")
		page.shows("Waiting for the server")
		page.press("t")
		release <- struct{}{}
		page.shows("Added the element.*typed in the meantime was ignored")
		page.wait("no focus in the form", "!document.activeElement.closest('.add')")
		check(list.Strong(ctx))
		if list.Len() != 2 {
			t.Errorf("the list has %d elements, want 2", list.Len())
		}
	})

	run("double click after the result", func(t *testing.T) {
		q := must(jobs.Open[invoice](c.net, "fast", collections.ExpectMembers(1)))
		failJobs(t, q, 1, 4)
		page.visit("collections/queue/fast")
		page.click("Failed")
		page.shows("Failed jobs[^]*f001")
		// A slow double click is recognized by its count, and one that the device has not counted by its time.
		for i, second := range []struct {
			count int
			after time.Duration
		}{{2, 700 * time.Millisecond}, {1, 150 * time.Millisecond}} {
			p, at := page.aim(fmt.Sprintf("Retry f%03d", i+1)), time.Now().Add(time.Duration(i)*time.Second)
			page.mouse(p, 1, at)
			page.lists("Jobs", fmt.Sprintf("f%03d …", i+2))
			page.aim(fmt.Sprintf("Retry f%03d", i+2))
			page.mouse(p, second.count, at.Add(second.after))
			page.wait("the end of the action", "!document.querySelector('[aria-disabled]')")
			page.shows("Retried 1 job")
			expectJobs(t, q, i+1, 0, 3-i)
		}
	})

	run("purge", func(t *testing.T) {
		q := must(jobs.Open[invoice](c.net, "purge", collections.ExpectMembers(1)))
		failJobs(t, q, 1, 15)
		page.visit("collections/queue/purge")
		page.click("Failed")
		page.click("Purge all")
		page.shows("has 15 failed jobs")
		failJobs(t, q, 16, 25)
		page.answer("Purge")
		page.shows(`Purged \d+ jobs`)
		expectJobs(t, q, 0, 0, 10)

		page.enter("input[name=key]", "f020")
		page.lists("Jobs", "f020")
		page.enter("input[name=key]", "")
		page.shows("Failed jobs[^]*f016")
		check(page.eval("window.old = true", nil))
		page.must("Page.reload", object{}, nil)
		page.wait("the new page", "!window.old")
		page.shows("Failed jobs[^]*f016")
	})

	run("job that moves to the next page", func(t *testing.T) {
		q := must(collections.NewPriorityQueue[int, string, string](c.net, "moves", collections.ExpectMembers(1)))
		for i := range 50 {
			must(q.Push(ctx, 1, fmt.Sprint("j", i), "hello"))
		}
		page.visit("collections/queue/moves")
		page.click("Delete j49")
		page.shows(`Delete the job j49`)
		must(q.Push(ctx, 2, "urgent", "hello"))
		page.answer("Delete")
		page.shows("Deleted 1 job")

		// Results cannot be purged by key, so the page asks again.
		must(q.SetPolicy(ctx, collections.JobPolicy{ResultTTL: time.Hour}))
		check(must(q.Take(ctx, time.Minute)).Done(ctx))
		page.click("Completed")
		page.click("Purge all")
		page.shows("has 1 completed job")
		check(must(q.Take(ctx, time.Minute)).Done(ctx))
		page.answer("Purge")
		page.shows(`has 2 completed jobs[^]*nothing was done`)
		page.answer("Purge")
		page.shows("Purged 2 jobs")
	})

	run("purge of dead letters", func(t *testing.T) {
		workers := openLog(t, c, "dead", 25).Workers("billing")
		failItems(t, workers, 15)
		page.visit("collections/log/dead")
		page.click("Show the dead letters of billing")
		page.click("Purge all")
		page.shows("has 15 dead letters")
		failItems(t, workers, 10)
		page.answer("Purge")
		page.showsInWindow("dialog", `has 25 dead letters[^]*nothing was done`)
		page.answer("Purge")
		page.shows("Purged 25 dead letters")
	})

	run("move", func(t *testing.T) {
		log := openLog(t, c, "move", 30)
		check(log.Cursor("audit").Seek(ctx, collections.AtOffset(5)))
		expectOffset := func(want uint64) {
			t.Helper()
			if got := must(log.Info(ctx)).Cursors[0].Offset; got != want {
				t.Fatalf("the cursor is at offset %d, want %d", got, want)
			}
		}
		page.visit("collections/log/move")
		// In this zone it is about noon, so 23:59 is in the future.
		page.must("Emulation.setTimezoneOverride", object{"timezoneId": fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12)}, nil)
		page.click("Move audit")
		page.enter("dialog input", "23:59")
		page.showsInWindow("dialog", "23:59:00 is in the future")
		page.enter("dialog input", "32")
		page.shows("Enter an offset from 1 to 31")
		page.enter("dialog input", "next")
		page.shows("from offset 5 to 31, and skips 26 items")
		expectOffset(5)
		must(log.Append(ctx, "unseen"))
		check(log.Cursor("audit").Seek(ctx, collections.AtOffset(2)))
		page.answer("Move")
		page.shows(`skips 29 items[^]*Before\s+offset 5\s+Now\s+offset 2`)
		page.photograph("move-conflict")
		expectOffset(2)
		page.answer("Move")
		page.shows("from offset 2 to 31")
		page.wait("no dialog", "!document.querySelector('dialog[open]')")
		expectOffset(31)
	})

	run("first value", func(t *testing.T) {
		must(collections.NewMap[collections.JSON, collections.JSON](c.net, "untyped", collections.Voter(), collections.ExpectMembers(1))) // as mosaik node --map
		page.visit("collections/map/untyped")
		for i, value := range []string{`{"a":1}`, `17`, `"17"`, `0.1234567890123456789`} {
			page.write(".add [name=key]", fmt.Sprint("k", i))
			page.enter(".add [name=value]", value)
			page.wait(value, fmt.Sprintf("!document.querySelector('[aria-disabled]') && document.querySelectorAll('tbody tr').length === %d", i+1))
			var stored, shown string
			check(page.eval(fmt.Sprintf("fetch('api/maps/untyped?key=k%d').then((r) => r.text())", i), &stored))
			check(page.eval("document.querySelector('tbody tr:last-child .value').textContent", &shown))
			if strings.TrimSpace(stored) != value || shown != value {
				t.Fatalf("after adding %s, the map has %s, and the page shows %s", value, stored, shown)
			}
		}
	})

	run("failed OPTIONS", func(t *testing.T) {
		openMap(t, c, "options", 1)
		var failed atomic.Bool
		c.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method == http.MethodOptions && !failed.Swap(true) {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			next.ServeHTTP(w, r)
		}))
		defer c.intercept.Store(nil)
		page.visit("collections/map/options")
		page.aim("Edit k000")
	})

	run("retry after a visit to another view", func(t *testing.T) {
		list := must(collections.NewVec[string](c.net, "retry", collections.ExpectMembers(1)))
		c.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method != http.MethodPost {
				next.ServeHTTP(w, r)
				return
			}
			next.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "The proxy has lost the response.", http.StatusBadGateway)
		}))
		defer c.intercept.Store(nil)
		page.visit("collections/vec/retry")
		page.enter(".add [name=value]", "once")
		page.shows("It is safe to retry")
		c.intercept.Store(nil)
		page.visit("nodes")
		page.visit("collections/vec/retry")
		page.click("Add")
		page.shows("Added the element")
		check(list.Strong(ctx))
		if list.Len() != 1 {
			t.Errorf("the list has %d elements, want 1", list.Len())
		}
	})

	run("pages of jobs", func(t *testing.T) {
		q := must(jobs.Open[invoice](c.net, "pages", collections.ExpectMembers(1)))
		failJobs(t, q, 1, 151)
		page.visit("collections/queue/pages")
		page.click("Failed")
		page.shows("Failed jobs[^]*f001")
		page.selectJobs("f001")
		check(page.eval(`document.querySelector("[aria-label='Delete f001']").focus()`, nil))
		page.press("ArrowDown")
		page.wait("the focus in the next row", "document.activeElement.ariaLabel === 'Delete f002'")
		page.press("Tab")
		page.wait("the focus after the table", "document.activeElement.textContent === 'Next →'")
		page.press("Enter")
		page.showsInWindow("tr", "f051")
		page.shows("since the first page may be missing")
		page.click("Next →")
		page.lists("Jobs", "f101 … f150")
		check(page.eval("document.querySelectorAll('.pages button').forEach((b) => b.click())", nil)) // Previous and Next
		page.click("Delete 1")                                                                        // The job is on another page.
		page.answer("Delete")
		page.shows("Deleted 1 job")
		page.lists("Jobs", "f101 … f150")
		expectJobs(t, q, 0, 0, 150)
	})

	run("last page of dead letters", func(t *testing.T) {
		failItems(t, openLog(t, c, "last", 26).Workers("billing"), 26)
		page.visit("collections/log/last")
		page.click("Show the dead letters of billing")
		page.click("Next →")
		page.click("Retry 26")
		page.lists("Dead letters", "1 … 25")
	})
}
