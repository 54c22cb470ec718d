package restoretest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// onlineDisk is a store that reports a chosen number of bytes above its reserve.
type onlineDisk struct {
	logstore.Store
	available atomic.Int64
}

func (d *onlineDisk) Groups() ([]id.ID, error) { return d.Store.(logstore.Lister).Groups() }

func (d *onlineDisk) Space() logstore.Space {
	const reserve = 1 << 20
	available := d.available.Load()
	return logstore.Space{Size: 1 << 30, Free: reserve + available, Reserve: reserve, Full: available < 0}
}

func (r *onlineRun) wantError(text string) {
	r.t.Helper()
	if err := r.wait(); err == nil || !strings.Contains(err.Error(), text) || errors.Is(err, metastore.ErrRestoreUnfinished) {
		r.t.Fatalf("the restore returned %v, want %q", err, text)
	}
}

func TestOnlineRestoreNeedsSpace(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		disk, size := &onlineDisk{Store: l.newStore()}, int64(l.saved.Len())
		disk.available.Store(size - 1)
		l.addNode(1, disk)
		l.start(func(r *metastore.Restore) { r.MinSize, r.Load = size, nil }).wantError("above its reserve")
		l.start(func(r *metastore.Restore) { r.MinSize, r.Scratch = 1, &onlineDisk{Store: r.Scratch} }).wantError("the scratch directory")
		disk.available.Store(size * 9 / 10)
		l.start().wantError("above its reserve")

		disk.available.Store(3 * size)
		r := l.start()
		r.await("defined")
		disk.available.Store(-1)
		r.wantError("has become full")
		if l.exists() || l.group(0).Name != "" {
			l.t.Fatal("the node has kept the log")
		}

		disk.available.Store(3 * size)
		r = l.start(func(r *metastore.Restore) { r.MinSize = 3 * size })
		l.check(r.wait())
		l.checkItems()
		if text := strings.Join(r.waited, "\n"); strings.Contains(text, "no peer") {
			l.t.Errorf("a successful restore reported:\n%s", text)
		}
	})
}

func TestOnlineRestoreAdvancesTime(t *testing.T) {
	for _, days := range []int{31, 400} {
		t.Run(fmt.Sprint(days, " days"), func(t *testing.T) {
			onlineSimulate(t, 1, func(l *onlineLab) {
				time.Sleep(time.Duration(days) * 24 * time.Hour)
				l.addNode(1, l.newStore())
				l.check(l.start().wait())
				client := l.client(0)
				defer client.Close()
				_, err := client.Append(l.timeout(), "new")
				l.check(err)
				var last time.Time
				for item, err := range client.Read(l.timeout(), collections.Oldest(), collections.Next()) {
					l.check(err)
					last = item.Time
				}
				if age := time.Since(last); age.Abs() > time.Minute {
					l.t.Errorf("a new item is %v old", age)
				}
			})
		})
	}
}

// holdUntil delays the commit of a restore until proceed is closed.
func (l *onlineLab) holdUntil(proceed <-chan struct{}) func(*metastore.Restore) {
	return func(r *metastore.Restore) {
		r.Waiting = func(text string) {
			if strings.Contains(text, "the collection yet") {
				select {
				case <-proceed:
				case <-l.ctx.Done():
				}
			}
		}
	}
}

// Until the commit, the nodes may discard the collection, so they must not acknowledge writes.
func TestOnlineRestoreIsExclusive(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		l.addNode(1, l.newStore())
		proceed := make(chan struct{})
		r := l.start(l.holdUntil(proceed))
		r.await("joined")
		client := l.client(0)
		defer client.Close()
		if _, err := client.Append(l.timeout(), "early"); !errors.Is(err, groups.ErrNotApplied) {
			l.t.Errorf("an append during the restore returned %v", err)
		}
		l.start().wantError("another process is restoring")
		time.Sleep(time.Minute) // a slow restore is not discarded
		close(proceed)
		l.check(r.wait())
		l.checkItems()
		_, err := client.Append(l.timeout(), "late")
		l.check(err)
	})
}

func TestDiscardedOnlineRestoreDoesNotReturn(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		for range 3 {
			l.addNode(3, l.newStore())
		}
		r := l.start()
		r.await("fetching")
		l.Isolate(r.node)
		l.WaitFor("the nodes discard the log", func() bool { return l.group(0).Name == "" })
		_, err := l.store.Create(l.timeout(), onlineKey, metastore.Config{})
		l.check(err)
		l.Heal()
		r.wantError("repeat the restore")
		l.Restart(r.node)
		l.startOn(r.node, r.scratch).wantError("exists; delete it first")
		if g := l.group(0); !g.Online || g.Collection.Elements != 0 {
			l.t.Errorf("the new log is %+v, want it online and empty", g)
		}
	})
}

// A program does not wait for the commit, so its acknowledged writes must outlast an interruption.
func TestInterruptedOnlineRestoreKeepsWrites(t *testing.T) {
	for _, fault := range []string{"cancel", "kill"} {
		t.Run(fault, func(t *testing.T) {
			onlineSimulate(t, 1, func(l *onlineLab) {
				l.addNode(1, l.newStore())
				proceed := make(chan struct{})
				r := l.start(l.holdUntil(proceed))
				r.await("joined")
				program := must(collections.NewLog[string](l.Add(), onlineKey.Name))(l.t)
				l.DiscoverAll(l.ctx)
				must(program.Append(l.timeout(), "early"))(l.t)
				if fault == "kill" {
					l.Kill(r.node)
				}
				r.cancel()
				close(proceed)
				if err := r.wait(); fault == "cancel" && !errors.Is(err, metastore.ErrRestoreUnfinished) {
					l.t.Errorf("the canceled restore returned %v", err)
				}
				time.Sleep(time.Minute)
				l.Restart(r.node)
				l.check(l.startOn(r.node, r.scratch).wait())
				if g := l.group(0); !g.Online || g.Collection.Elements != onlineItems+1 {
					l.t.Errorf("the log is %+v, want it online with the appended item", g)
				}
			})
		})
	}
}

func TestCollectionCreatedDuringOnlineRestore(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		l.addNode(1, l.newStore())
		l.start(func(r *metastore.Restore) {
			load := r.Load
			r.Load = func(group id.ID) error {
				_, err := l.store.Create(l.ctx, onlineKey, metastore.Config{})
				return errors.Join(err, load(group))
			}
		}).wantError("created in the meantime")
	})
}

// skewedClock is a service that shifts the time in the status of its node.
type skewedClock struct{ offset atomic.Int64 }

func (c *skewedClock) Describe(n *status.Node)   { n.At = n.At.Add(time.Duration(c.offset.Load())) }
func (*skewedClock) Close(context.Context) error { return nil }
func (*skewedClock) Kill()                       {}

func TestOnlineRestoreChecksClock(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		l.addNode(1, l.newStore())
		clock := must(node.Attach(node.Of(l.Node(0)), "clock", func(*node.Node) (*skewedClock, error) { return new(skewedClock), nil }))(l.t)
		for _, offset := range []time.Duration{-61 * time.Second, 61 * time.Second} {
			clock.offset.Store(int64(offset))
			l.start().wantError("the clock of this host")
		}
		clock.offset.Store(int64(59 * time.Second))
		l.check(l.start().wait())
	})
}
