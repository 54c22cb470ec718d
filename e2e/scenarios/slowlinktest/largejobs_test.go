package slowlinktest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

const largeJobs = 8 // Their download takes more than two default leases.

// poolFunc runs a pool with one worker per job, and reports the attempt of each job.
type poolFunc func(ctx context.Context, report func(attempt int) error) error

func queuePool(q *jobs.Queue[[]byte]) poolFunc {
	return func(ctx context.Context, report func(int) error) error {
		return q.Run(ctx, jobs.Pool{Workers: largeJobs}, func(_ context.Context, j *jobs.Job[[]byte]) error { return report(j.Attempt()) })
	}
}

func logPool(w *collections.Workers[[]byte]) poolFunc {
	return func(ctx context.Context, report func(int) error) error {
		return w.RunPool(ctx, collections.Pool{Workers: largeJobs}, func(_ context.Context, j *collections.LogJob[[]byte]) error { return report(j.Attempt()) })
	}
}

func fullQueue(t *testing.T, node *mosaik.Network) poolFunc {
	q := must(jobs.Open[[]byte](node, "large"))(t)
	for range largeJobs {
		must(q.Enqueue(t.Context(), noise[:largeSize]))(t)
	}
	return queuePool(q)
}

// A distant pool keeps the jobs that it is downloading, although a near pool is idle, and it receives each job once.
func TestLargeJobs(t *testing.T) {
	tier.Need(t, tier.CI, "it takes several seconds of CPU time")
	for name, open := range map[string]func(t *testing.T, near, far *mosaik.Network) (poolFunc, poolFunc){
		"queue client": func(t *testing.T, near, far *mosaik.Network) (poolFunc, poolFunc) {
			return fullQueue(t, near), queuePool(must(jobs.Connect[[]byte](far, "large"))(t))
		},
		"queue replica": func(t *testing.T, near, far *mosaik.Network) (poolFunc, poolFunc) {
			return fullQueue(t, near), queuePool(must(jobs.Open[[]byte](far, "large"))(t))
		},
		"log client": func(t *testing.T, near, far *mosaik.Network) (poolFunc, poolFunc) {
			log := must(collections.NewLog[[]byte](near, "large"))(t)
			for range largeJobs {
				must(log.Append(t.Context(), noise[:largeSize]))(t)
			}
			return logPool(log.Workers("w")), logPool(must(collections.NewLogClient[[]byte](far, "large"))(t).Workers("w"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := testnet.Simulated(t, 1, testnet.Patience(10*time.Minute))
				var traffic, handled atomic.Int64
				net.Add(countTraffic(&traffic))
				net.DiscoverAll(t.Context())
				near, far := open(t, net.Node(0), net.Node(1))
				time.Sleep(10 * time.Second) // A replica catches up.
				net.SetLink(0, 1, testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000})

				var pools sync.WaitGroup
				defer pools.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				for _, run := range []poolFunc{far, near} {
					pools.Go(func() {
						err := run(ctx, func(attempt int) error {
							if attempt > 1 {
								t.Errorf("a job needed attempt %d", attempt)
							}
							handled.Add(1)
							return nil
						})
						if err != nil {
							t.Error(err)
						}
					})
					time.Sleep(100 * time.Second)
				}
				net.WaitFor("all jobs have run", func() bool { return handled.Load() >= largeJobs })
				time.Sleep(30 * time.Second) // The responses to the completions arrive.
				if copies := float64(traffic.Load()) / (largeJobs * largeSize); copies < 1 || copies > 1.25 {
					t.Errorf("the jobs were sent %.2f times", copies)
				}
			})
		})
	}
}
