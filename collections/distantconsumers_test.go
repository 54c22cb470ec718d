package collections_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

const consumerRoundTrip = 80 * time.Millisecond

// withDistantNode runs a test with two nodes on a link of consumerRoundTrip and 100 Mbit/s.
func withDistantNode(t *testing.T, test func(*testing.T, *testnet.Sim)) {
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.SetLink(0, 1, testnet.Link{Delay: consumerRoundTrip / 2, Bandwidth: 12_500_000})
		time.Sleep(time.Minute) // the nodes measure the round trip
		test(t, net)
	})
}

// distantLog returns a log on node 0 with n items of 200 bytes, and its client on node 1.
func distantLog(t *testing.T, net *testnet.Sim, n int) (*collections.Log[[]byte], *collections.LogClient[[]byte]) {
	log := must(collections.NewLog[[]byte](net.Node(0), "log"))
	for items := range slices.Chunk(slices.Repeat([][]byte{make([]byte, 200)}, n), 100) {
		must(log.Append(t.Context(), items...))
	}
	return log, must(collections.NewLogClient[[]byte](net.Node(1), "log"))
}

const jobsPerWorker = 30

// checkRoundTrips runs a pool whose jobs take a varying time of up to work, and checks how long a worker waits per job.
func checkRoundTrips[J interface{ Attempt() int }](t *testing.T, workers int, work time.Duration, run func(context.Context, collections.Pool, func(context.Context, J) error) error) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var mu sync.Mutex
	var start time.Time
	var busy, waited time.Duration
	started, total := 0, jobsPerWorker*workers
	checkNoError(t, run(ctx, collections.Pool{Workers: workers}, func(_ context.Context, job J) error {
		if job.Attempt() != 1 {
			t.Error("a job was claimed twice")
		}
		mu.Lock()
		d := work * time.Duration(started*37%100) / 100
		switch started {
		case 0:
			start = time.Now()
		case total:
			waited = time.Since(start)*time.Duration(workers) - busy
			stop()
		}
		started, busy = started+1, busy+d
		mu.Unlock()
		time.Sleep(d)
		return nil
	}))
	perJob := float64(waited) / float64(consumerRoundTrip) / float64(total)
	t.Logf("%.2f round trips per job", perJob)
	if perJob > 1.4 {
		t.Error("want at most 1.4")
	}
}

func TestDistantWorkersNeedOneRoundTrip(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, c := range []struct {
		workers int
		work    time.Duration
	}{{1, 5 * time.Millisecond}, {16, 0}, {16, 10 * time.Millisecond}, {16, 200 * time.Millisecond}} {
		jobs := (jobsPerWorker + 3) * c.workers
		t.Run(fmt.Sprint("log ", c.workers, c.work), func(t *testing.T) {
			withDistantNode(t, func(t *testing.T, net *testnet.Sim) {
				_, client := distantLog(t, net, jobs)
				checkRoundTrips(t, c.workers, c.work, client.Workers("w").RunPool)
			})
		})
		t.Run(fmt.Sprint("queue ", c.workers, c.work), func(t *testing.T) {
			withDistantNode(t, func(t *testing.T, net *testnet.Sim) {
				queue := must(collections.NewPriorityQueue[int, string, int](net.Node(0), "q"))
				must(queue.Enqueue(t.Context(), numberedJobs(jobs)...))
				client := must(collections.NewPriorityQueueClient[int, string, int](net.Node(1), "q"))
				checkRoundTrips(t, c.workers, c.work, client.RunPool)
			})
		})
	}
}

func TestOverlappingClaimsSurviveOutage(t *testing.T) {
	withDistantNode(t, func(t *testing.T, net *testnet.Sim) {
		const items = 300
		_, client := distantLog(t, net, items)
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute) // before a lease expires
		defer stop()
		var mu sync.Mutex
		seen := make(map[uint64]bool)
		pool := collections.Pool{Workers: 16, Lease: time.Hour}
		checkNoError(t, client.Workers("w").RunPool(ctx, pool, func(_ context.Context, job *collections.LogJob[[]byte]) error {
			offset := job.Item().Offset
			time.Sleep(rand.N(consumerRoundTrip))
			if offset == items/2 {
				net.Isolate(1)
				time.Sleep(20 * time.Second)
				net.Heal()
			}
			mu.Lock()
			defer mu.Unlock()
			if seen[offset] {
				t.Errorf("item %d was delivered twice", offset)
			}
			seen[offset] = true
			if len(seen) == items {
				stop()
			}
			return nil
		}))
		if len(seen) != items {
			t.Errorf("%d of %d items were delivered", len(seen), items)
		}
	})
}

func TestDistantCursorReadsDuringCommit(t *testing.T) {
	withDistantNode(t, func(t *testing.T, net *testnet.Sim) {
		const size, batches = 1024, 40
		log, client := distantLog(t, net, size*batches)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var start time.Time
		var elapsed time.Duration
		next := uint64(1)
		checkNoError(t, client.Cursor("c").Run(ctx, func(ctx context.Context, batch []collections.Item[[]byte]) error {
			committed := must(log.Info(ctx)).Cursors[0].Offset
			if batch[0].Offset != next || committed != next || len(batch) > size {
				t.Errorf("%d items from offset %d with the cursor at %d, want both at %d", len(batch), batch[0].Offset, committed, next)
			}
			if next == 1 {
				start = time.Now()
			}
			next, elapsed = next+uint64(len(batch)), time.Since(start)
			if next > size*batches {
				stop()
			}
			return nil
		}))
		rate := batches * float64(consumerRoundTrip) / float64(elapsed)
		t.Logf("%.2f batches per round trip", rate)
		if rate < 0.75 {
			t.Error("want at least 0.75")
		}
	})
}

func TestDistantCursorCommitsItemsBeforeLoss(t *testing.T) {
	withDistantNode(t, func(t *testing.T, net *testnet.Sim) {
		const items = 30_000 // more than the cursor reads ahead
		log, client := distantLog(t, net, items)
		handled := uint64(0)
		err := client.Cursor("c").Run(t.Context(), func(ctx context.Context, batch []collections.Item[[]byte]) error {
			time.Sleep(time.Second)
			handled += uint64(len(batch))
			return log.Trim(ctx, collections.Next())
		})
		loss, ok := errors.AsType[*collections.TrimmedError](err)
		if !ok || handled+loss.Lost != items {
			t.Errorf("Run has handled %d of %d items and returned %v", handled, items, err)
		}
	})
}
