package databasetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// Restore stops reading, for example to build an index. The fetch must neither time out nor start again.
func TestRestorePauses(t *testing.T) {
	s := setup{padding: 2 << 20, opts: []groups.Option{shortLog, groups.WithoutStateComparison()}}
	for _, pause := range []time.Duration{35 * time.Second, 5 * time.Minute} {
		eachStore(t, pause.String(), s, func(t *testing.T, l *lab) {
			leader, _, _ := l.roles()
			leader.compact(50)
			start := time.Now()
			h := l.add(behavior{pause: pause})
			l.WaitFor("the new member", func() bool { return h.Status().Ready })
			if took, n := time.Since(start), h.count().restores; n != 1 || took > pause+15*time.Second {
				t.Errorf("the member was ready after %v and %d calls of Restore", took, n)
			}
			l.agree(50)
		})
	}
}

var onlyCompaction = setup{opts: []groups.Option{shortLog, groups.WithoutStateComparison()}}

// trickle calls write once per second, until six snapshots were due. It returns the highest tolerated number of snapshots.
func trickle(write func(int)) (maxSnapshots int) {
	for i := range 6 * maxEntries {
		write(i)
		time.Sleep(time.Second)
	}
	return 12
}

// The healthy hosts compact their logs, and do not write their states much more often than usual.
func TestSnapshotFailsOnOneHost(t *testing.T) {
	for _, c := range []struct{ role, method string }{{"leader", "Snapshot"}, {"leader", "WriteTo"}, {"follower", "Snapshot"}} {
		simulate(t, c.role+"/"+c.method, onlyCompaction, func(t *testing.T, l *lab) {
			leader, healthy, failing := l.roles()
			if c.role == "leader" {
				failing = leader
			}
			term := leader.Status().Term
			failing.set(behavior{fails: c.method})
			attempts := -1 // of the failing leader, when it lost the role
			l.repeat(100*ms, func(context.Context) {
				if attempts < 0 && !leader.IsLeader() {
					attempts = len(leader.count().snapshots)
					if attempts != 3 {
						t.Errorf("the leader changed after %d snapshots, want 3", attempts)
					}
				}
			})
			limit := trickle(func(int) { healthy.write(1) })
			s, n := healthy.Status(), len(healthy.count().snapshots)
			t.Logf("a healthy host took %d snapshots, and has %d log entries", n, s.LogEntries)
			if n > limit || s.LogEntries > 2*maxEntries {
				t.Error("the failure harms a healthy host")
			}
			if c.role == "leader" {
				term++
			}
			if failing.IsLeader() || s.Term != term {
				t.Errorf("want a healthy leader in term %d:\n%v", term, s)
			}
			l.add(behavior{})
			l.agree(6 * maxEntries)
		})
	}
	simulate(t, "collection", setup{}, func(t *testing.T, l *lab) {
		tables := l.openTables()
		i := slices.IndexFunc(tables, func(m *table) bool { s := m.Status().Group; return s.Leader == s.Self })
		failing, healthy, m := l.hosts[i], l.hosts[(i+1)%3], tables[(i+1)%3]
		failing.locked(func() { failing.disk.full = true })
		limit := trickle(func(i int) { must(m.Put(t.Context(), i, i)) })
		var n int
		healthy.locked(func() { n = healthy.disk.attempts })
		s := m.Status().Group
		t.Logf("a healthy host wrote %d snapshots, and has %d log entries", n, s.LogEntries)
		if n > limit || s.LogEntries > 2*maxEntries || s.Leader == l.Node(i).ID() {
			t.Errorf("the failure harms a healthy host:\n%v", s)
		}
	})
}

// gaps returns the times between the calls of Snapshot since start.
func (h *host) gaps(start time.Time) (gaps []time.Duration) {
	times := slices.DeleteFunc(slices.Clone(h.count().snapshots), start.After)
	for i := 1; i < len(times); i++ {
		gaps = append(gaps, times[i].Sub(times[i-1]).Round(time.Second))
	}
	return gaps
}

// Another leader would not help, so the leader keeps its role and retries.
func TestSnapshotFailsOnAllHosts(t *testing.T) {
	s := onlyCompaction
	s.fails = "Snapshot"
	repair := func(l *lab) {
		for _, h := range l.hosts {
			h.set(behavior{})
		}
	}
	simulate(t, "backoff", s, func(t *testing.T, l *lab) {
		leader, _, _ := l.roles()
		start, term := time.Now(), leader.Status().Term
		trickle(func(int) { leader.write(1) })
		gaps := leader.gaps(start)
		t.Logf("backoff: %v", gaps)
		if len(gaps) < 5 || !slices.IsSorted(gaps) || gaps[0] != time.Second || slices.Max(gaps) != 30*time.Second {
			t.Error("want a backoff from 1 s to 30 s")
		}
		if s := leader.Status(); s.Term != term {
			t.Errorf("the term was %d:\n%v", term, s)
		}
		repair(l)
		time.Sleep(45 * time.Second)
		for _, h := range l.hosts {
			if s := h.Status(); s.LogEntries > maxEntries {
				t.Errorf("host %d has %d log entries after the repair", h.i, s.LogEntries)
			}
		}
	})
	s.inMemory, s.fails = true, "" // after its first compaction, such a group takes snapshots only for a member that waits
	simulate(t, "a member waits", s, func(t *testing.T, l *lab) {
		leader, _, _ := l.roles()
		term := leader.Status().Term
		leader.compact(50)
		for _, h := range l.hosts {
			l.WaitFor("a compaction", func() bool { return h.Status().LogCut })
			h.set(behavior{fails: "Snapshot"})
		}
		h := l.add(behavior{})
		time.Sleep(30 * time.Second)
		start := time.Now()
		time.Sleep(20 * time.Second)
		if gaps := leader.gaps(start); len(gaps) < 15 || slices.Max(gaps) != time.Second || leader.Status().Term != term {
			t.Errorf("want a retry every second in term %d, got %v:\n%v", term, gaps, leader.Status())
		}
		repair(l)
		start = time.Now()
		l.WaitFor("the new member", func() bool { return h.Status().Online })
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("the member joined %v after the repair", took)
		}
	})
}

// The failing host leads far less than its share of the groups, but leader balancing must not give it any.
func TestBalancingAvoidsFailingSnapshots(t *testing.T) {
	s := setup{opts: []groups.Option{groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 8}), groups.WithoutStateComparison()}}
	simulate(t, "many groups", s, func(t *testing.T, l *lab) {
		var all []*group // on the failing host
		_, failing, _ := l.roles()
		for i := range 36 {
			for _, h := range l.hosts {
				if g := must(h.join(groups.KeyFrom(fmt.Sprint("group ", i)))); h == failing {
					all = append(all, g)
				}
			}
		}
		time.Sleep(30 * time.Second)
		writeAll := func() {
			for _, g := range all {
				for range 10 {
					must(g.Execute(t.Context(), command{}))
				}
			}
		}
		leads := func() bool { return slices.ContainsFunc(all, (*group).IsLeader) }
		failing.set(behavior{fails: "Snapshot"})
		for range 2 { // a follower's single failure counts as transient
			writeAll()
			time.Sleep(5 * time.Second)
		}
		l.WaitFor("the failing host leads no group", func() bool { return !leads() })
		for range 900 {
			time.Sleep(100 * ms)
			if leads() {
				t.Fatal("the failing host leads a group again")
			}
		}
		failing.set(behavior{})
		writeAll()
		l.WaitFor("the repaired host leads a group", leads)
	})
}
