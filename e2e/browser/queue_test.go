package browser

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
)

// openInvoices returns a queue with the dead letters f1 to f5, the running job t1, the delayed job d1, and the ready jobs
// r01 to r55 and one whose key is markup.
func openInvoices(t *testing.T, c *console) *jobs.Queue[invoice] {
	ctx, q := t.Context(), must(jobs.Open[invoice](c.net, "invoices", collections.ExpectMembers(1)))
	check(q.SetPolicy(ctx, jobs.Policy{MaxAttempts: 5, FailedTTL: 24 * time.Hour}))
	for i := 1; i <= 5; i++ {
		must(q.Enqueue(ctx, invoice{ID: 1<<63 + uint64(i), Lines: []string{"rent", markup}}, jobs.Key(fmt.Sprint("f", i))))
		check(must(q.Client().Take(ctx, time.Minute)).Fail(ctx, jobs.Permanent(fmt.Errorf("card %d was declined\n%s", i, markup))))
	}
	must(q.Enqueue(ctx, invoice{}, jobs.Key("t1")))
	must(q.Client().Take(ctx, time.Hour))
	all := []jobs.Spec[invoice]{jobs.New(invoice{}, jobs.Key("d1"), jobs.Delay(time.Hour))}
	for i := 1; i <= 55; i++ {
		all = append(all, jobs.New(invoice{ID: uint64(i)}, jobs.Key(fmt.Sprintf("r%02d", i))))
	}
	must(q.EnqueueAll(ctx, append(all, jobs.New(invoice{}, jobs.Key(markup+"/../?&#")))...))
	return q
}

func expectJobs(t *testing.T, q *jobs.Queue[invoice], ready, delayed, failed int) {
	t.Helper()
	if s := must(q.Stats(t.Context())); s.Ready != ready || s.Delayed != delayed || s.Failed != failed {
		t.Fatalf("the queue has %+v, want %d ready, %d delayed and %d failed jobs", s, ready, delayed, failed)
	}
}

func (t *tab) selectJobs(labels ...string) {
	for _, label := range labels {
		check(t.eval(fmt.Sprintf(`document.querySelector("input[aria-label='Select %s']").click()`, label), nil))
	}
}

func TestConsoleManagesJobs(t *testing.T) { manageJobs(t, openConsole(t)) }

func TestConsoleManagesJobsInFirefox(t *testing.T) {
	tier.Need(t, tier.CI, "it starts a second browser")
	manageJobs(t, openConsoleIn(t, openFirefox(t)))
}

func manageJobs(t *testing.T, c *console) {
	q := openInvoices(t, c)
	page := c.signIn("queues", "write:queue/invoices")
	page.shows(`invoices\s+56\s+1\s+1\s+5\s`)
	page.photograph("queues")
	page.eval("document.querySelector('tbody a').click()", nil)
	page.lists("Jobs", "f1 f2 f3 f4 f5 t1 d1 r01 … r43")
	page.photograph("jobs")

	page.click("Failed")
	page.lists("Jobs", "f1 f2 f3 f4 f5")
	page.click("Details of f2")
	page.shows(`Payload\s+{\s+"ID": 9223372036854775810,[^]*Last error\s+card 2 was declined\n<img src[^]*Attempts\s+1`)
	page.photograph("dead-letters")
	page.expectClean()

	page.click("Retry f1")
	page.shows("Retried 1 job")
	page.selectJobs("f2", "f3")
	page.click("Delete 2")
	page.shows("This deletes 2 jobs")
	page.photograph("confirm")
	page.answer("Cancel")
	expectJobs(t, q, 57, 1, 4)
	// A job that someone else retries while the dialog is open is not deleted.
	page.click("Delete 2")
	page.shows("This deletes 2 jobs")
	must(q.Retry(t.Context(), "f3"))
	page.answer("Delete")
	page.shows(`Deleted 1 of 2 jobs[^]*Before\s+f3: failed[^]*Now\s+f3: ready`)
	expectJobs(t, q, 58, 1, 2)
	page.click("Purge all")
	page.shows("has 2 failed jobs")
	page.press("Enter") // Cancel has the focus.
	page.selectJobs("all jobs on this page")
	page.click("Retry 2")
	page.shows("No failed jobs")
	expectJobs(t, q, 60, 1, 0)

	page.click("Ready")
	page.click("Next →")
	page.click("Delete " + markup + "/../?&#")
	page.expectClean()
	page.answer("Delete")
	page.shows("Deleted 1 job")
	page.selectJobs("all jobs on this page")
	page.click("Delete 9")
	page.answer("Delete")
	page.lists("Jobs", "(\\S+ ){49}\\S+") // The page has returned to the first 50 jobs.
	page.enter(".add input", `{"ID": 7}`)
	page.shows("Enqueued the job")
	expectJobs(t, q, 51, 1, 0)

	failAll := func(n int) {
		for range n {
			check(must(q.Client().Take(t.Context(), time.Minute)).Fail(t.Context(), jobs.Permanent(errors.New("offline"))))
		}
	}
	page.click("Failed")
	failAll(51)
	page.click("Retry all")
	page.answer("Retry")
	page.shows(`Retried 51 jobs[^]*No failed jobs`)
	failAll(51)
	page.click("Purge all")
	page.answer("Purge")
	page.shows("Purged 51 jobs")
	expectJobs(t, q, 0, 1, 0)
	page.expectClean()
}

// The page offers only the actions that the token allows.
func TestConsoleFollowsScopes(t *testing.T) {
	c := openConsole(t)
	openInvoices(t, c)
	for scope, mayEnqueue := range map[string]bool{"write:queue/other": false, "consume:invoices": false, "produce:invoices": true} {
		page := c.signIn("collections/queue/invoices", scope)
		page.shows("read only[^]*f1")
		page.wait("the actions of "+scope, fmt.Sprintf("!document.querySelector('.acts, .check, .tools button') && Boolean(document.querySelector('.add')) === %v", mayEnqueue))
		page.navigate("about:blank")
	}
}

func TestConsoleManagesSchedulesAndResults(t *testing.T) {
	c, ctx := openConsole(t), t.Context()
	q := openInvoices(t, c)
	check(q.SetPolicy(ctx, jobs.Policy{ResultTTL: time.Hour}))
	check(q.SetSchedule(ctx, jobs.Schedule{Name: "new year", Cron: "0 0 1 1 *", TimeZone: "Europe/Berlin"}, invoice{ID: 7}))
	check(q.SetSchedule(ctx, jobs.Schedule{Name: markup, Every: 9000 * time.Hour}, invoice{}))
	job := must(q.Client().Take(ctx, time.Minute))
	check(job.SetResult(map[string]string{"receipt": markup}))
	check(job.Done(ctx))

	page := c.signIn("collections/queue/invoices", "write:queue/invoices")
	page.shows(`every 9000h[^]*0 0 1 1 \* in Europe/Berlin\s+Next tick\s+.*, in \d`)
	page.click("Pause the schedule new year")
	page.shows(`new year\s*paused`)
	page.click("Pause queue")
	page.answer("Pause")
	page.click("Completed")
	page.click("Details of r01")
	page.shows(`Resume queue[^]*Result\s+{\s+"receipt": "<img`)
	if !must(q.Stats(ctx)).Paused {
		t.Error("the queue is not paused")
	}
	page.photograph("schedules")
	page.expectClean()
	page.click("Resume queue")
	page.shows("Resumed the queue")
	page.click("Resume the schedule new year")
	page.shows("Resumed the schedule")
	page.click("Delete the schedule " + markup)
	page.answer("Delete")
	page.shows("Deleted the schedule")
	if all := must(q.Client().Schedules(ctx)); len(all) != 1 || all[0].Paused || must(q.Stats(ctx)).Paused {
		t.Errorf("the queue is paused, or its schedules are %+v", all)
	}
	page.click("Purge all")
	page.answer("Purge")
	page.shows("No completed jobs")

	page.enter("input[name=key]", "f4")
	page.shows(`"ID": 9223372036854775812[^]*Last error\s+card 4`)
	page.click("Delete f4")
	page.answer("Delete")
	page.shows("no job with exactly this key")
	page.click("Delayed")
	page.click("Retry all")
	page.answer("Retry")
	page.shows("No delayed jobs")
	page.click("Ready")
	page.click("Purge all")
	page.answer("Purge")
	page.shows("Purged 56 jobs")
	expectJobs(t, q, 0, 0, 4)
	// A poll reads the state of f4 and then its payload, and the deletion can happen between the two requests.
	page.expectClean("404 (Not Found) " + c.url + "/api/queues/invoices?key=f4")
}
