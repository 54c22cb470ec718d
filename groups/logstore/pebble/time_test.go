package pebble_test

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

const day = 24 * time.Hour

// clockedNode is one run of a single node that keeps a log and a map on disk.
type clockedNode struct {
	*testing.T
	net      *testnet.Sim
	store    logstore.Store
	orders   *collections.Log[int]
	sessions *collections.Map[string, string]
}

// runWithClock runs a node on a disk, with a clock that is ahead of the start of every synctest bubble by offset.
func runWithClock(t *testing.T, disk vfs.FS, offset time.Duration, run func(*clockedNode), opts ...mosaik.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(offset)
		n := &clockedNode{T: t, net: testnet.Simulated(t, 1, testnet.Seed(1), testnet.Nodes(opts...)), store: open(t, "store", pebble.WithFS(disk))}
		defer n.store.Close()
		defer n.net.Close(0)
		n.orders, n.sessions = n.openLog("orders"), n.openMap("sessions")
		run(n)
	})
}

func (n *clockedNode) check(_ any, err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *clockedNode) openLog(name string) *collections.Log[int] {
	l, err := collections.NewLog[int](n.net.Node(0), name, collections.WithStorage(n.store), collections.KeepFor(7*day))
	n.check(l, err)
	n.check(nil, l.When().Online(n.Context()))
	return l
}

func (n *clockedNode) openMap(name string) *collections.Map[string, string] {
	m, err := collections.NewMap[string, string](n.net.Node(0), name, collections.WithStorage(n.store))
	n.check(m, err)
	n.check(nil, m.When().Online(n.Context()))
	return m
}

// write appends an item, and puts an entry with a TTL of a week.
func (n *clockedNode) write(key string) {
	n.Helper()
	n.check(n.orders.Append(n.Context(), 1))
	n.check(n.sessions.Put(n.Context(), key, "v", collections.TTL(7*day)))
}

// want checks the number of items and of entries, and the codes of the notes of both collections.
func (n *clockedNode) want(count int, codes ...status.Code) {
	n.Helper()
	info, err := n.orders.Info(n.Context())
	n.check(info, err)
	if items := int(info.Next - info.Oldest); items != count || n.sessions.Len() != count {
		n.Errorf("%d items and %d entries, want %d", items, n.sessions.Len(), count)
	}
	for _, g := range n.net.Node(0).Status().Groups {
		if !slices.Equal(g.NoteCodes, codes) {
			n.Errorf("%s has the notes %q, want %v", g.Name, g.Notes, codes)
		}
	}
}

// A single node that restarts a year ahead keeps its data, and has the right time again once its clock is right.
func TestSingleNodeRestartsAYearAhead(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	runWithClock(t, disk, 0, func(n *clockedNode) { n.write("a") })
	runWithClock(t, disk, 365*day, func(n *clockedNode) {
		n.write("b")
		n.want(2, status.CodeTimeBehind)
	})
	runWithClock(t, disk, time.Hour, func(n *clockedNode) {
		n.write("c")
		n.want(3)
	})
}

// A single node takes a gap up to its limit for a downtime, and logs that.
func TestSingleNodeAfterDowntime(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	runWithClock(t, disk, 0, func(n *clockedNode) { n.write("a") })
	var log bytes.Buffer
	runWithClock(t, disk, 29*day, func(n *clockedNode) {
		n.write("b")
		n.want(1)
	}, mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	if got := strings.Count(log.String(), "after a downtime"); got != 2 {
		t.Errorf("%d groups have logged the jump, want 2:\n%s", got, &log)
	}
	runWithClock(t, disk, 39*day+time.Minute, func(n *clockedNode) {
		n.write("c")
		time.Sleep(time.Second) // a tick stores that the time is behind
		n.want(2, status.CodeTimeBehind)
	}, mosaik.WithMaxDowntime(10*day))
	runWithClock(t, disk, 40*day, func(n *clockedNode) {
		n.write("d")
		n.want(3, status.CodeTimeBehind)
	})
	for _, d := range []time.Duration{0, day - 1, 30*day + 1} {
		if _, err := mosaik.New(t.Context(), "downtime", mosaik.WithReach(mosaik.Host), mosaik.WithMaxDowntime(d)); err == nil {
			t.Errorf("the limit %v was accepted", d)
		}
	}
}

// A store whose time is a year ahead keeps working and reports the difference. Copies of its collections have the right time.
func TestRepairOfTimeAhead(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	runWithClock(t, disk, 365*day, func(n *clockedNode) { n.write("a") })
	runWithClock(t, disk, 0, func(n *clockedNode) {
		n.write("b")
		n.want(2, status.CodeTimeAhead)

		// Entries with right times must not be skipped as expired.
		entry := `{"key":"c","value":"v","expires":"` + time.Now().Add(day).Format(time.RFC3339) + `"}`
		if _, err := n.sessions.Import(n.Context(), strings.NewReader(entry)); err == nil || !strings.Contains(err.Error(), "clock") {
			n.Errorf("import into the map that is ahead: %v", err)
		}

		orders, sessions := n.openLog("orders2"), n.openMap("sessions2")
		var export bytes.Buffer
		n.check(nil, n.sessions.Export(n.Context(), &export))
		n.check(sessions.Import(n.Context(), &export))
		for item, err := range n.orders.Read(n.Context(), collections.Oldest(), collections.Next()) {
			n.check(item, err)
			n.check(orders.Append(n.Context(), item.Value))
		}
		n.check(nil, n.orders.Close())
		n.check(nil, n.sessions.Close())
		n.orders, n.sessions = orders, sessions
		n.want(2)
	})
}

// The store remembers that the time was far behind, so that a restart does not take that difference for a downtime, even
// if all clocks agree.
func TestTimeThatWasBehindDoesNotJump(t *testing.T) {
	t.Parallel()
	disks := []vfs.FS{vfs.NewMem(), vfs.NewMem(), vfs.NewMem()}
	run := func(offset, wantBehind time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(offset)
			net := testnet.Simulated(t, len(disks), testnet.Seed(1))
			net.DiscoverAll(t.Context())
			var g *groups.Group[int64, struct{}, int64]
			for i, disk := range disks {
				store := open(t, "store", pebble.WithFS(disk))
				defer store.Close()
				defer net.Kill(i)
				var err error
				g, err = groups.Join(net.Node(i), groups.KeyFrom("time"), func() *sumMachine { return new(sumMachine) },
					groups.WithStorage(store), groups.ExpectMembers(len(disks)))
				if err != nil {
					t.Fatal(err)
				}
			}
			if _, err := g.Execute(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if behind := time.Since(g.Time()); (behind - wantBehind).Abs() > time.Minute {
				t.Errorf("with clocks at %v, the time is %v behind, want %v", offset, behind, wantBehind)
			}
		})
	}
	run(0, 0)
	run(10*day, 0)
	run(365*day, 355*day)
	run(20*day, 10*day)
}

// A restored group is behind until a second voter confirms the clock. A restart before that does not prevent the jump.
func TestRestoredGroupJumpsAfterRestart(t *testing.T) {
	t.Parallel()
	var saved bytes.Buffer
	runWithClock(t, vfs.NewMem(), 0, func(n *clockedNode) {
		n.write("a")
		n.check(backup.Write(n.Context(), n.net.Node(0), &saved))
	})
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(10 * day)
		n := &clockedNode{T: t, net: testnet.Simulated(t, 2, testnet.Seed(1))}
		var stores [2]guardStore
		for i := range stores {
			stores[i].Store = open(t, "store", pebble.WithFS(vfs.NewMem()))
			defer stores[i].Close()
			defer n.net.Kill(i)
		}
		from, err := backup.NewReader(&saved)
		n.check(from, err)
		n.check(groups.RestoreAll(t.Context(), stores[0].Store, from, groups.RestoreOptions{Only: []string{"sessions"}}))
		start := func() {
			n.net.DiscoverAll(t.Context())
			n.check(collections.NewMap[string, string](n.net.Node(1), "sessions", collections.WithStorage(&stores[1]), collections.ExpectMembers(2)))
			n.sessions, err = collections.NewMap[string, string](n.net.Node(0), "sessions", collections.WithStorage(stores[0].Store), collections.ExpectMembers(2))
			n.check(nil, err)
		}
		stores[1].noSnapshots.Store(true) // the second member cannot fetch the state
		start()
		time.Sleep(15 * time.Second)
		if g := n.net.Node(0).Status().Groups[0]; g.History == "" || g.Online || slices.Contains(g.NoteCodes, status.CodeTimeBehind) {
			t.Errorf("want a history that waits for a member and has no note about its time, got %+v", g)
		}
		n.net.Kill(0)
		n.net.Kill(1)
		stores[1].noSnapshots.Store(false)
		n.net.Restart(0)
		n.net.Restart(1)
		start()
		n.check(n.sessions.Put(t.Context(), "b", "v"))
		if got := n.sessions.Len(); got != 1 {
			t.Errorf("%d entries, want only the new one", got)
		}
	})
}

// sumMachine adds its commands.
type sumMachine struct{ sum int64 }

func (*sumMachine) Signature() id.ID { return id.Of("pebble test sumMachine") }

func (m *sumMachine) Apply(_ groups.ApplyContext, n int64) int64 {
	m.sum += n
	return m.sum
}

func (m *sumMachine) Query(struct{}) int64 { return m.sum }
