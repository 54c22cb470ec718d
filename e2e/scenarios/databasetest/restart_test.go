package databasetest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// From the first instant after a restart, weak reads wait for the stored snapshot instead of reading an empty state.
func TestWeakReadDuringRestore(t *testing.T) {
	simulate(t, "group", setup{opts: []groups.Option{shortLog}}, func(t *testing.T, l *lab) {
		_, h, _ := l.roles()
		h.compact(50)
		h.stop()
		h.set(behavior{pause: time.Minute})
		h.start()
		for range 50 {
			if n, err := h.read(time.Second); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("a read during Restore returned %d rows and the error %v", n, err)
			}
		}
		if n, err := h.read(15 * time.Second); err != nil || n < maxEntries/2 {
			t.Errorf("a read that waited for Restore returned %d rows and the error %v", n, err)
		}
	})
	simulate(t, "without a snapshot", setup{}, func(t *testing.T, l *lab) {
		_, h, _ := l.roles()
		h.write(5)
		h.stop()
		l.Isolate(h.i)
		h.start()
		if n, err := h.read(time.Second); err != nil || n != 5 {
			t.Errorf("a read without a quorum returned %d of 5 rows and the error %v", n, err)
		}
		l.Heal()
	})
	simulate(t, "collection", setup{}, func(t *testing.T, l *lab) {
		h, m := l.hosts[0], l.openTables()[0]
		for i := range 50 {
			must(m.Put(t.Context(), i, i))
		}
		l.WaitFor("a compaction", func() bool { return m.Status().Group.LogCut })
		h.stop()
		h.locked(func() { h.disk.readDelay = 10 * time.Second })
		h.start()
		m = h.openTable()
		if m.Status().Len > 0 {
			t.Error("opening or Status has waited for the restore")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if _, err := m.Put(ctx, 1, 1); err == nil || time.Since(start) > time.Second {
			t.Errorf("a write with a deadline of 1 s returned %v after %v", err, time.Since(start))
		}
		if _, ok := m.Get(49); !ok {
			t.Error("Get misses a key that the node has stored")
		}
	})
}

// A leader that sends the rows of an outbox must see which rows earlier leaders have marked as sent.
func TestLeadSeesAppliedState(t *testing.T) {
	for name, replace := range map[string]func(l *lab, leader, next *host){
		"kill": func(l *lab, leader, _ *host) { l.Kill(leader.i) },
		"transfer": func(l *lab, leader, next *host) {
			must(0, leader.LeadershipTransfer(l.t.Context(), l.Node(next.i).ID()))
		},
	} {
		simulate(t, name, setup{}, func(t *testing.T, l *lab) {
			const commands = 200
			leader, a, b := l.roles()
			seen := make(chan int, 16)
			for _, h := range []*host{leader, a, b} {
				l.tasks.Go(func() {
					h.Lead(t.Context(), func(ctx context.Context, _ uint64) error {
						n, _ := h.read(time.Minute)
						seen <- n
						<-ctx.Done()
						return nil
					})
				})
				if h == leader {
					<-seen
				} else {
					h.set(behavior{apply: 30 * ms, flush: 5 * ms})
				}
			}
			leader.write(commands)
			replace(l, leader, a)
			l.WaitFor("the next function", func() bool { return len(seen) > 0 })
			if n := <-seen; n != commands {
				t.Errorf("the function starts with %d of %d acknowledged commands applied", n, commands)
			}
		})
	}
}
