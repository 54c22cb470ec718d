package databasetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// One commit covers all commands that wait. With a commit for each command, the limit would be 200 commands per second.
func TestCommitPerBatch(t *testing.T) {
	s := setup{flush: 5 * ms}
	for name, timeout := range map[string]time.Duration{"arrivals": 10 * time.Second, "short deadlines": 50 * ms} {
		eachApply(t, name, s, func(t *testing.T, l *lab) {
			const calls = 1500
			var wg sync.WaitGroup
			var failed, slow atomic.Int64
			for i := range calls {
				wg.Go(func() {
					start := time.Now()
					if l.hosts[i%3].execute(timeout, command{}) != nil {
						failed.Add(1)
					} else if time.Since(start) > 50*ms {
						slow.Add(1)
					}
				})
				time.Sleep(2 * ms)
			}
			wg.Wait()
			if failed.Load()+slow.Load() > 0 {
				t.Fatalf("of %d calls at 500 per second, %d failed and %d were slow", calls, failed.Load(), slow.Load())
			}
			l.agree(calls)
		})
	}
	eachApply(t, "callers", s, func(t *testing.T, l *lab) {
		const callers, calls = 64, 40
		var wg sync.WaitGroup
		start := time.Now()
		for i := range callers {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * ms) // commands then have different times
				for range calls {
					if err := l.hosts[i%3].execute(time.Minute, command{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		rate := callers * calls / time.Since(start).Seconds()
		t.Logf("%.0f commands per second, %d per commit", rate, callers*calls/l.hosts[0].count().flushes)
		if rate < 2000 {
			t.Error("the commands that wait do not share a commit")
		}
		l.agree(callers * calls)
	})
	eachApply(t, "one caller", s, func(t *testing.T, l *lab) {
		leader, _, _ := l.roles()
		start := time.Now()
		leader.write(20)
		if took := time.Since(start) / 20; took > 9*ms { // one round trip and one commit
			t.Errorf("a command takes %v, so it waits for its run to fill", took)
		}
	})
	eachApply(t, "replay", setup{}, func(t *testing.T, l *lab) {
		const commands = 1200
		leader, h, _ := l.roles()
		leader.write(commands)
		time.Sleep(time.Second)
		h.stop()
		h.set(s.behavior)
		before := h.count().flushes
		h.start()
		l.agree(commands)
		if n := h.count().flushes - before; n > 10 {
			t.Errorf("the replay of %d commands took %d commits", commands, n)
		}
	})
}

// The database itself reports a run over the limit.
func TestRunsAreBounded(t *testing.T) {
	eachApply(t, "backlog", setup{}, func(t *testing.T, l *lab) {
		leader, slow, _ := l.roles()
		slow.set(behavior{flush: time.Second})
		total := 0
		feed := func(sizes ...int) {
			for _, n := range sizes {
				batch := must(leader.ExecuteMany(t.Context(), slices.Repeat([]command{{Many: n}}, n)...))
				leader.checkFlushed(batch.Values[n-1])
				total += n
			}
			l.agree(total)
		}
		feed(slices.Repeat([]int{1, 100, 7}, 12)...)
		if n := slow.count().largestRun; n <= maxRun-100 {
			t.Errorf("the largest run of a backlog has %d commands", n)
		}
		feed(1, 30, 700, 30)
		if n := slow.count().largestRun; n != 700 {
			t.Errorf("the largest run has %d commands, want the 700 of one call", n)
		}
	})
}

// The database itself reports a read of unflushed commands.
func TestReadsSeeOnlyFlushedCommands(t *testing.T) {
	s := setup{apply: ms, flush: 20 * ms, opts: []groups.Option{shortLog}}
	eachApply(t, "load", s, func(t *testing.T, l *lab) {
		check := func(ctx context.Context, err error) {
			if err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		}
		for _, h := range l.hosts {
			for range 3 {
				l.repeat(7*ms, func(ctx context.Context) { check(ctx, h.execute(time.Minute, command{})) })
			}
			for _, c := range []groups.Consistency{groups.Weak, groups.Strong} {
				l.repeat(11*ms, func(ctx context.Context) { _, err := h.Query(ctx, 0, c); check(ctx, err) })
			}
		}
		for i := range 9 {
			time.Sleep(300 * ms)
			must(l.hosts[i%3].Backup(t.Context(), io.Discard))
			check(t.Context(), l.hosts[i%3].Verify(t.Context()))
		}
		l.WaitFor("a compaction", func() bool { return l.hosts[0].Status().LogCut })
	})
}

// A local I/O error fails the group on one member. No caller may learn of a command that this member did not commit.
func TestPanicInRun(t *testing.T) {
	for _, method := range []string{"Apply", "FlushState"} {
		eachApply(t, "in "+method, setup{}, func(t *testing.T, l *lab) {
			leader, h, _ := l.roles()
			h.set(behavior{flush: time.Second})
			leader.write(1) // the next commands wait for this commit, and form one run
			var wg sync.WaitGroup
			for i := range 5 {
				time.Sleep(20 * ms)
				wg.Go(func() {
					if err := h.execute(time.Minute, command{Poison: i == 3}); !errors.Is(err, groups.ErrOutcomeUnknown) {
						t.Errorf("call %d: %v, want ErrOutcomeUnknown", i, err)
					}
				})
			}
			h.set(behavior{apply: 10 * ms, flush: time.Second, fails: method})
			stop := l.repeat(5*ms, func(ctx context.Context) { h.Query(ctx, 0, groups.Weak) })
			wg.Wait()
			time.Sleep(100 * ms)
			stop()
			failed := h.Status().Failed
			if _, ok := errors.AsType[*groups.PanicError](failed); !ok || !errors.Is(failed, errIO) {
				t.Errorf("the group failed with %v, want the panic", failed)
			}
			if _, err := h.Backup(t.Context(), io.Discard); err == nil {
				t.Error("the failed member wrote a backup")
			}
			leader.write(1)
			l.Kill(h.i)
			h.set(behavior{})
			h.start()
			l.agree(7)
		})
	}
}

func backupSource(data []byte) groups.Option {
	return groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(data)), nil
	}))
}

// The backup of a stopped store has commands, which the new group applies in runs.
func TestStartFromStoppedStore(t *testing.T) {
	eachApply(t, "commands", setup{}, func(t *testing.T, l *lab) {
		const commands = maxRun + 100
		leader, _, _ := l.roles()
		leader.write(commands)
		for _, h := range l.hosts {
			h.stop()
		}
		var backup bytes.Buffer
		must(groups.BackupStore(t.Context(), &leader.disk, leader.ID(), &backup))
		l.key, l.opts = groups.RandomKey(), []groups.Option{backupSource(backup.Bytes())}
		var before []int
		for _, h := range l.hosts {
			before = append(before, h.count().flushes)
			h.start()
		}
		l.settle()
		l.agree(commands)
		for i, h := range l.hosts {
			if n := h.count().flushes - before[i]; n > 10 {
				t.Errorf("host %d took %d commits for %d commands", i, n, commands)
			}
			h.wantOpen(1)
		}
	})
}
