package databasetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
)

// fallBehind isolates a follower until it needs a snapshot. The group then has 101 commands.
func (l *lab) fallBehind() *host {
	leader, h, _ := l.roles()
	h.write(1)
	l.Isolate(h.i)
	time.Sleep(10 * time.Second)
	leader.compact(100)
	time.Sleep(15 * time.Second)
	return h
}

// keepReading runs queries, which must never reach an instance that the group has closed.
func (h *host) keepReading() {
	for c, interval := range map[groups.Consistency]time.Duration{groups.Weak: 5 * ms, groups.Strong: 100 * ms} {
		h.lab.repeat(interval, func(ctx context.Context) { h.Query(ctx, 0, c) })
	}
}

// replaced checks that the hosts agree, that h has had further instances, and that only the current ones are open.
func (l *lab) replaced(h *host, commands int) {
	l.t.Helper()
	l.settle()
	l.agree(commands)
	if h.count().created < 2 {
		l.t.Error("the instance was not replaced")
	}
	time.Sleep(time.Second)
	for _, h := range l.hosts {
		h.wantOpen(1)
	}
}

// The group closes an instance when it has finished with it, and not only when the group closes.
func TestDiscardedInstancesAreClosed(t *testing.T) {
	s := setup{opts: []groups.Option{shortLog}}
	large := setup{opts: s.opts, padding: 2 << 20}
	simulate(t, "restart", s, func(t *testing.T, l *lab) {
		_, h, _ := l.roles()
		h.compact(50)
		h.stop()
		h.start()
		l.replaced(h, 50)
		l.Kill(h.i)
		h.start()
		l.replaced(h, 50)
	})
	eachStore(t, "fetch", s, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		h.keepReading()
		l.Heal()
		l.replaced(h, 101)
	})
	eachStore(t, "failed Restore", s, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		h.set(behavior{fails: "Restore"})
		l.Heal()
		l.WaitFor("three attempts", func() bool { return h.count().restores >= 3 })
		synctest.Wait()
		if c := h.count(); c.closed < c.restores-1 { // the latest attempt may be in progress
			t.Errorf("%d instances are closed after %d attempts", c.closed, c.restores)
		}
		h.set(behavior{})
		l.replaced(h, 101)
	})
	simulate(t, "failed Restore at a restart", s, func(t *testing.T, l *lab) {
		_, h, _ := l.roles()
		h.compact(50)
		h.stop()
		h.set(behavior{fails: "Restore"})
		h.start()
		if n, err := h.read(time.Minute); err == nil {
			t.Errorf("a read returned %d rows", n)
		}
		h.Close()
		h.wantOpen(0)
	})
	eachStore(t, "Restore loses its sources", large, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		h.set(behavior{pause: 5 * time.Second})
		l.Heal()
		l.WaitFor("Restore", func() bool { return h.count().restores > 0 })
		l.Isolate(h.i)
		l.WaitFor("the end of Restore", func() bool { return h.count().closed > 0 })
		l.Heal()
		l.replaced(h, 101)
	})
	eachStore(t, "Close during Restore", large, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		h.set(behavior{pause: 2 * time.Second})
		l.Heal()
		l.WaitFor("Restore", func() bool { return h.count().restores > 0 })
		h.stop()
	})
	simulate(t, "open view", large, func(t *testing.T, l *lab) {
		_, h, _ := l.roles()
		r, w := io.Pipe()
		defer r.Close()
		l.tasks.Go(func() { _, err := h.Backup(t.Context(), w); w.CloseWithError(err) })
		must(r.Read(make([]byte, 1)))
		l.fallBehind()
		l.Heal()
		l.agree(101)
		h.wantOpen(2)
		must(io.Copy(io.Discard, r))
		l.replaced(h, 101)
	})
	// A member in memory keeps the view of a snapshot above 8 MiB, instead of its bytes.
	simulate(t, "retained view", setup{opts: s.opts, padding: len(zeros), inMemory: true}, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		l.Heal()
		l.replaced(h, 101)
		leader, _, _ := l.roles()
		leader.stop()
	})
	large.limitMemory = true
	eachStore(t, "memory limit", large, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		old := must(h.Query(t.Context(), 0, groups.Weak)).Value.from
		h.keepReading()
		h.set(behavior{pause: 10 * time.Second})
		h.heap.SetMiB(200)
		time.Sleep(2 * time.Second)
		l.Heal()
		l.WaitFor("the release of the old state", func() (closed bool) {
			h.locked(func() { closed = old.closed })
			return closed
		})
		if h.Committed() > 1 {
			t.Error("the old instance was open until the new one was restored")
		}
		l.replaced(h, 101)
	})
	s = setup{inMemory: true, opts: []groups.Option{groups.WithConsensus(groups.Consensus{RemoveAfter: 20 * time.Second})}}
	simulate(t, "removal", s, func(t *testing.T, l *lab) {
		leader, h, _ := l.roles()
		h.write(10)
		h.keepReading()
		l.Isolate(h.i)
		l.WaitFor("the removal", func() bool { return len(leader.Members()) == 2 })
		l.Heal()
		l.replaced(h, 10)
	})
	s.opts = []groups.Option{groups.AvailabilityFirst(5 * time.Second), groups.MergeRepropose()}
	simulate(t, "merge", s, func(t *testing.T, l *lab) {
		leader, h, _ := l.roles()
		h.write(1)
		h.keepReading()
		l.Isolate(h.i)
		l.WaitFor("a second history", h.IsLeader)
		h.write(2)
		leader.write(10)
		l.Heal()
		l.WaitFor("the merge", func() bool { return leader.Committed() == 13 })
		l.replaced(h, 13)
	})
	simulate(t, "second Join", setup{}, func(t *testing.T, l *lab) {
		h := l.hosts[0]
		second := must(h.join(l.key))
		l.replaced(h, 0)
		must(0, second.Close())
		h.write(1)
	})
	simulate(t, "failed Join", setup{}, func(t *testing.T, l *lab) {
		h := l.hosts[0]
		if _, err := groups.Join(l.Node(0), l.key, h.newBatchDatabase, h.options()...); !errors.Is(err, groups.ErrTypeMismatch) {
			t.Errorf("another type: %v", err)
		}
		if _, err := h.join(groups.RandomKey(), groups.StartFrom(groups.Predecessor(h.newDatabase))); err == nil {
			t.Error("a group is its own predecessor")
		}
		l.replaced(h, 0)
		h.stop()
		if _, err := h.join(l.key); err == nil {
			t.Error("a closed node has joined")
		}
	})
	eachStore(t, "StartFrom", setup{}, func(t *testing.T, l *lab) {
		l.hosts[0].write(5)
		var backup bytes.Buffer
		must(l.hosts[0].Backup(t.Context(), &backup))
		key := groups.RandomKey()
		for _, h := range l.hosts {
			h.Close()
			h.set(behavior{fails: "Restore"})
			h.group = must(h.join(key, backupSource(backup.Bytes())))
		}
		time.Sleep(10 * time.Second)
		for _, h := range l.hosts {
			h.set(behavior{})
		}
		l.replaced(l.hosts[0], 5)
	})
	simulate(t, "Predecessor", setup{}, func(t *testing.T, l *lab) {
		l.hosts[0].write(5)
		for _, h := range l.hosts {
			h.stop()
			next := func() *database { d := h.newDatabase(); d.signature = "v2"; return d }
			h.group = must(groups.Join(l.Restart(h.i), l.key, next, h.options(groups.StartFrom(groups.Predecessor(h.newDatabase)))...))
			l.WaitFor("the next host may restart", func() bool { return h.Status().Ready })
		}
		l.settle()
		l.agree(5)
		for _, h := range l.hosts {
			must(0, h.Close())
			h.wantOpen(0)
		}
	})
}

func TestCloseWaitsForCloseState(t *testing.T) {
	wantBusy := func(t *testing.T, h *host) {
		if err := h.Close(); !errors.Is(err, groups.ErrMachineBusy) {
			t.Errorf("Close returned %v, want ErrMachineBusy", err)
		}
		time.Sleep(5 * time.Minute)
		h.wantOpen(0)
	}
	simulate(t, "slow", setup{close: 500 * ms}, func(t *testing.T, l *lab) {
		must(0, l.hosts[0].Close())
		l.hosts[0].wantOpen(0)
	})
	simulate(t, "hung", setup{close: time.Minute}, func(t *testing.T, l *lab) { wantBusy(t, l.hosts[0]) })
	simulate(t, "hung on a discarded instance", setup{opts: []groups.Option{shortLog}}, func(t *testing.T, l *lab) {
		h := l.fallBehind()
		h.set(behavior{close: 5 * time.Minute})
		l.Heal()
		l.settle()
		h.write(1)
		h.wantOpen(2) // the member did not wait for CloseState
		h.set(behavior{})
		wantBusy(t, h)
	})
	simulate(t, "slow in a second Join", setup{}, func(t *testing.T, l *lab) {
		h := l.hosts[0]
		h.set(behavior{close: time.Minute})
		start := time.Now()
		must(h.join(l.key)).Close()
		if took := time.Since(start); took < time.Minute {
			t.Errorf("Join returned after %v, before it had closed its unused instance", took)
		}
		h.set(behavior{})
	})
	simulate(t, "running query", setup{}, func(t *testing.T, l *lab) {
		h := l.hosts[0]
		l.tasks.Go(func() { h.Query(t.Context(), time.Minute, groups.Weak) })
		time.Sleep(time.Second)
		wantBusy(t, h)
	})
}

// failureLog is a log destination that counts the records about errIO.
type failureLog struct{ atomic.Int64 }

func (l *failureLog) Write(p []byte) (int, error) {
	if strings.Contains(string(p), errIO.Error()) {
		l.Add(1)
	}
	return len(p), nil
}

func TestFailureOfCloseStateIsLogged(t *testing.T) {
	for name, returnsErrors := range map[string]bool{"panic": false, "error": true} {
		var log failureLog
		s := setup{opts: []groups.Option{shortLog}, nodes: []mosaik.Option{mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))}}
		s.returnsErrors = returnsErrors
		simulate(t, name, s, func(t *testing.T, l *lab) {
			h := l.fallBehind()
			h.set(behavior{fails: "CloseState"})
			l.Heal()
			l.replaced(h, 101)
			if log.Load() == 0 {
				t.Error("the failure was not logged")
			}
			must(0, h.Close())
		})
	}
}
