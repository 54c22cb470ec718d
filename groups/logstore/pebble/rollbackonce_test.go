package pebble_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
)

// consumeOnce runs a consumer that calls write with a step for each job or item.
func consumeOnce(ctx context.Context, how string, l *collections.LogClient[int], q *jobs.Queue[int], write func(context.Context, int) error) {
	switch how {
	case "queue":
		q.Run(ctx, jobs.Pool{}, func(ctx context.Context, j *jobs.Job[int]) error {
			return write(collections.Step(ctx, "add"), j.Value())
		})
	case "workers":
		l.Workers("g").RunPool(ctx, collections.Pool{}, func(ctx context.Context, j *collections.LogJob[int]) error {
			return write(collections.Step(ctx, "add"), j.Item().Value)
		})
	default:
		l.Cursor("c").Run(ctx, func(ctx context.Context, batch []collections.Item[int]) error {
			return write(collections.Step(ctx, "add"), batch[0].Value)
		}, collections.BatchSize(1))
	}
}

// A write for an input that the backup lacks waits for its target while the servers are restored.
func TestRestoreRejectsWriteForLostInput(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, how := range []string{"queue", "workers", "cursor"} {
		for _, handle := range []string{"client", "replica"} {
			t.Run(how+" "+handle, func(t *testing.T) {
				runDisaster(t, func(d *disaster, program *mosaik.Network) { d.writeAcrossRestore(program, how, handle) })
			})
		}
	}
}

func (d *disaster) writeAcrossRestore(program *mosaik.Network, how, handle string) {
	ctx, dir, inputs := d.Context(), d.TempDir(), d.net.Add()
	d.net.DiscoverAll(ctx)
	d.ok(collections.NewLog[int](inputs, "l"))
	d.ok(jobs.Open[int](inputs, "q"))
	target, err := collections.NewMap[string, int](d.server, "sums")
	d.ok(target, err)
	d.online(target.When().Online)
	patient := collections.WithGroup(groups.WithConsensus(groups.Consensus{Patience: time.Minute}))
	sums, err := collections.NewMapClient[string, int](program, "sums", patient)
	d.ok(sums, err)
	add := sums.Add
	if handle == "replica" {
		m, err := collections.NewMap[string, int](program, "sums", patient)
		d.ok(m, err)
		add = m.Add
	}
	queue := func() *jobs.Queue[int] {
		q, err := jobs.Connect[int](program, "q")
		d.ok(q, err)
		return q
	}
	running, stop := context.WithCancel(ctx)
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer stop()
	started, results := make(chan struct{}, 16), make(chan error, 16)
	consumer.Go(func() {
		consumeOnce(running, how, d.logClient(program), queue(), func(ctx context.Context, n int) error {
			started <- struct{}{}
			_, err := add(context.WithoutCancel(ctx), "sum", n)
			results <- err
			return err
		})
	})
	produce := func(n int) {
		d.ok(d.logClient(program).Append(ctx, n))
		d.ok(queue().Enqueue(ctx, n))
		<-started
		time.Sleep(time.Second)
	}
	produce(1)
	d.ok(nil, <-results)
	time.Sleep(time.Second)
	d.ok(backup.WriteDir(ctx, inputs, dir, backup.Exclude("sums")))
	d.save(target)
	d.net.PowerOff(1)
	time.Sleep(15 * time.Second)
	produce(10)

	d.net.Kill(2)
	inputs = d.net.Restart(2)
	d.ok(collections.NewLog[int](inputs, "l", collections.WithGroup(groups.StartFrom(groups.BackupIn(dir, "l")))))
	d.ok(jobs.Open[int](inputs, "q", collections.WithGroup(groups.StartFrom(groups.BackupIn(dir, "q")))))
	d.startServer()
	d.ok(collections.NewMap[string, int](d.server, "sums"))
	err = <-results
	d.fails("the write for the lost input", err, collections.ErrLost)
	d.fails("the write for the lost input", err, collections.ErrNotApplied)
	produce(100)
	d.ok(nil, <-results)
	if sum, _, err := sums.Get(ctx, "sum"); sum != 101 {
		d.Errorf("the sum is %d, %v; want 101", sum, err)
	}
}
