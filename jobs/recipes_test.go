package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// signUp gives a free name the initial credit, and then enqueues its welcome mail.
func signUp(ctx context.Context, credits *collections.MapClient[string, int], mails *jobs.Queue[string], name string) error {
	created, err := credits.PutIfAbsent(collections.Step(ctx, "account"), name, 100)
	if err != nil || !created.OK {
		return err
	}
	_, err = mails.Enqueue(collections.Step(ctx, "mail"), name)
	return err
}

// throttle returns nil at most limit times per second and customer, and otherwise snoozes the job.
func throttle(ctx context.Context, counts *collections.MapClient[string, int], customer string, limit int) error {
	window := time.Now().Truncate(time.Second)
	count, err := counts.Add(ctx, fmt.Sprint(customer, " ", window.Unix()), 1, collections.TTL(time.Minute))
	if err == nil && count.Value > limit {
		return jobs.Snooze(time.Until(window.Add(time.Second)))
	}
	return err
}

// savePart stores the output of one part of a batch. A repeated job writes the same key.
func savePart(ctx context.Context, outputs *collections.MapClient[string, int], batch, part string, output int) error {
	_, err := outputs.Put(ctx, fmt.Sprintf("%q %s", batch, part), output, collections.TTL(24*time.Hour))
	return err
}

// collect returns the outputs of a batch, and snoozes the final job until all n parts have finished.
func collect(ctx context.Context, outputs *collections.MapClient[string, int], batch string, n int, enqueued time.Time) ([]int, error) {
	var all []int
	for entry, err := range outputs.Prefix(ctx, fmt.Sprintf("%q ", batch)) {
		if err != nil {
			return nil, err
		}
		all = append(all, entry.Value)
	}
	switch {
	case len(all) == n:
		return all, nil
	case time.Since(enqueued) > time.Hour:
		return nil, jobs.Permanent(fmt.Errorf("only %d of %d parts have finished", len(all), n))
	default:
		return nil, jobs.Snooze(5 * time.Second)
	}
}

// The manual shows the recipes as they are tested here.
func TestManualShowsRecipes(t *testing.T) {
	manual := string(must(os.ReadFile("../docs/guide/job-recipes.md")))
	recipes := regexp.MustCompile(`(?ms)^// (signUp|throttle|savePart|collect) .*?^}`).FindAllString(string(must(os.ReadFile("recipes_test.go"))), -1)
	if len(recipes) != 4 {
		t.Fatalf("found %d recipes", len(recipes))
	}
	for _, recipe := range recipes {
		if !strings.Contains(manual, recipe) {
			t.Errorf("docs/guide/job-recipes.md lacks\n%s", recipe)
		}
	}
}

func (c cluster) openMap() *collections.MapClient[string, int] {
	must(collections.NewMap[string, int](c.Node(0), "m", collections.ExpectMembers(1)))
	return must(collections.NewMapClient[string, int](c.Node(1), "m"))
}

// The workers of two nodes share the limit of each customer, and waiting uses no attempt.
func TestRateLimit(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster) {
		const limit, perCustomer = 3, 10
		ctx, counts := t.Context(), c.openMap()
		check(c.client.SetPolicy(ctx, jobs.Policy{MaxAttempts: 1}))
		for range perCustomer {
			must(c.client.EnqueueAll(ctx, jobs.New("ann"), jobs.New("bob")))
		}
		var mu sync.Mutex
		calls := make(map[string]int) // by customer and second
		for _, q := range []*jobs.Queue[string]{c.server, c.client} {
			startPool(t, q, 4, func(ctx context.Context, job *jobs.Job[string]) error {
				second := time.Now().Unix()
				if err := throttle(ctx, counts, job.Value(), limit); err != nil {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				calls[fmt.Sprint(job.Value(), second)]++
				return nil
			})
		}
		c.awaitFinished(ctx, 2*perCustomer, 0)
		mu.Lock()
		defer mu.Unlock()
		highest := 0
		for _, n := range calls {
			highest = max(highest, n)
		}
		if highest != limit {
			t.Errorf("the calls per second are %v, want up to %d", calls, limit)
		}
	})
}

// The final job sees each part once although parts are repeated, and fails if a part does not finish.
func TestFanIn(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster) {
		ctx, outputs := t.Context(), c.openMap()
		must(c.client.EnqueueAll(ctx, jobs.New("final"), jobs.New("a"), jobs.New("bb"), jobs.New("ccc", jobs.Delay(3*time.Second))))
		check(savePart(ctx, outputs, "report 2", "a", 100))
		sum := make(chan int, 1)
		startPool(t, c.client, 1, func(ctx context.Context, job *jobs.Job[string]) error {
			if job.Value() != "final" {
				err := savePart(ctx, outputs, "report", job.Value(), len(job.Value()))
				if job.Attempt() == 1 {
					return errors.New("the worker has failed after its write")
				}
				return err
			}
			all, err := collect(ctx, outputs, "report", 3, job.Enqueued())
			if err == nil {
				sum <- all[0] + all[1] + all[2]
			}
			return err
		})
		if got := <-sum; got != 6 {
			t.Errorf("the sum is %d, want 6", got)
		}
		if _, err := collect(ctx, outputs, "report 2", 2, time.Now().Add(-2*time.Hour)); err == nil || !strings.Contains(err.Error(), "only 1 of 2") {
			t.Errorf("an incomplete batch returned %v", err)
		}
	})
}

// Each new name gets one mail, although attempts fail between the writes and after the mail was sent.
func TestChangeMapAndEnqueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster) {
		ctx, credits := t.Context(), c.openMap()
		mails := must(jobs.Open[string](c.Node(0), "mails", collections.ExpectMembers(1)))
		closed := must(jobs.Connect[string](c.Node(1), "mails"))
		check(closed.Close())
		must(c.client.EnqueueAll(ctx, jobs.New("ann"), jobs.New("bob"), jobs.New("ann")))
		startPool(t, mails, 1, func(context.Context, *jobs.Job[string]) error { return nil })
		startPool(t, c.client, 2, func(ctx context.Context, job *jobs.Job[string]) error {
			switch job.Attempt() {
			case 1:
				return signUp(ctx, credits, closed, job.Value())
			case 2:
				return errors.Join(signUp(ctx, credits, mails, job.Value()), errors.New("the worker has failed after its writes"))
			default:
				return signUp(ctx, credits, mails, job.Value())
			}
		})
		c.awaitFinished(ctx, 3, 0)
		if s := must(mails.Stats(ctx)); s.Completed != 2 || s.Ready+s.Taken > 0 {
			t.Errorf("want two completed mails, got %+v", s)
		}
	})
}
