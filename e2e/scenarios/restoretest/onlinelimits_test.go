package restoretest

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/status"
)

// A restore waits 3 s for space.
func TestOnlineRestoreWaitsForSpace(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		disk := &onlineDisk{Store: l.newStore()}
		l.addNode(1, disk)
		freeAfter := func(delay time.Duration) func(*metastore.Restore) {
			return func(r *metastore.Restore) {
				load := r.Load
				r.Load = func(group id.ID) error {
					disk.available.Store(0)
					time.AfterFunc(delay, func() { disk.available.Store(1 << 29) })
					return load(group)
				}
			}
		}
		l.start(freeAfter(3500 * time.Millisecond)).wantError("above its reserve")
		l.WaitFor("the disk has space", func() bool { return disk.available.Load() > 0 })
		l.check(l.start(freeAfter(2800 * time.Millisecond)).wait())
	})
}

// The storage nodes discard a staged collection 20 s after they have removed the restoring node.
func TestOnlineRestoreTimesOut(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		l.addNode(1, l.newStore())
		r := l.start(l.holdUntil(nil))
		r.await("joined")
		l.Isolate(r.node)
		l.WaitFor("the map removes the restoring node", func() bool {
			return slices.ContainsFunc(l.Node(0).Status().Groups, func(g status.Group) bool {
				return g.Name == "map "+metastore.MapName && len(g.Members) == 1
			})
		})
		removed := time.Now()
		l.WaitFor("the node discards the log", func() bool { return l.group(0).Name == "" })
		if took := time.Since(removed); (took - 20*time.Second).Abs() > 2*time.Second {
			l.t.Errorf("the node discarded the log after %v, want 20s", took)
		}
	})
}

func TestOnlineRestoreWaitsForMemory(t *testing.T) {
	onlineSimulate(t, 1, func(l *onlineLab) {
		var heap memorytest.Heap
		l.addNode(1, l.newStore(), heap.Option)
		heap.SetMiB(200)
		l.WaitFor("a full memory", func() bool { return l.Node(0).Status().Memory.Full })
		l.start().wantError("the memory limit of")
		time.AfterFunc(10*time.Second, func() { heap.SetMiB(100) })
		l.check(l.start().wait())
	})
}
