package core

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Three of five voters exit, and the leader pauses for a recovery in which the other survivor forks. The leader then has a reason
// to append an entry or to transfer its role. The fork of a frozen history appends a thaw, which would have the index and the
// term of that entry.
func TestPausedLeaderKeepsItsLog(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(*Replica){
		"marker":   func(r *Replica) { r.markers.want(r.now) },
		"fence":    func(r *Replica) { r.fencer.propose() },
		"control":  func(r *Replica) { r.leader.proposeControl(genesis.Thaw, (&genesis.Entry{Attempt: 7}).Append(nil)) },
		"transfer": func(r *Replica) { r.departure.transferLeadership() },
	} {
		for _, frozen := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, frozen=%v", name, frozen), func(t *testing.T) {
				t.Parallel()
				c := newCluster()
				c.configure = func(cfg *Config) {
					cfg.Snapshots, cfg.ChunkBytes, cfg.KeepEntries, cfg.MaxLogEntries, cfg.MaxLogBytes = true, 1<<20, 1000, 10000, 1<<30
				}
				c.formGroup("a", "b", "c", "d", "e")
				byID := slices.SortedFunc(slices.Values(c.nodes), func(x, y *testNode) int { return cmp.Compare(x.eng.self, y.eng.self) })
				other, leader := byID[0], byID[4] // the lower ID forks if the logs are equal
				r := leader.eng
				r.HandleRequest(c.now, &Request{Kind: RequestTransfer, Peer: leader.peer})
				if !c.runUntil(time.Minute, func() bool { return r.isLeader() && c.now-r.leader.since > fenceDelay }) {
					t.Fatal("the transfer did not complete")
				}
				if frozen {
					r.leader.proposeControl(genesis.Freeze, (&genesis.Entry{Attempt: 1, Other: wire.HistoryID{1}}).Append(nil))
					leader.flush()
					c.settle()
				}
				for _, n := range byID[1:4] {
					c.crash(n, true)
					r.ProcessExited(c.now, n.eng.cfg.BootNonce)
					other.eng.ProcessExited(c.now, n.eng.cfg.BootNonce)
				}
				r.rounds.start(wire.Proven, []id.PeerID{other.peer}, nil)
				leader.flush()
				for r.rounds.own != nil && c.deliver() {
				}
				if !r.isLeader() || !r.rounds.paused() {
					t.Fatalf("leader = %v, paused = %v, want both", r.isLeader(), r.rounds.paused())
				}

				reported := r.logReport(0).Last
				act(r)
				leader.flush()
				if last := r.logReport(0).Last; last != reported {
					t.Errorf("the log ends at %d, but the leader has reported %d", last, reported)
				}
				if to := r.rn.BasicStatus().LeadTransferee; to != 0 {
					t.Errorf("the paused leader transfers its role to %x", to)
				}
				if !c.runUntil(time.Minute, func() bool { return r.historyID == other.eng.historyID && c.converged(2) }) {
					t.Fatal("the survivors did not converge")
				}
				other.submit("after", 1, false)
				if !c.runUntil(time.Minute, func() bool { return len(leader.log) == 1 && len(other.log) == 1 }) {
					t.Errorf("the previous leader has applied %q, and the other survivor %q", leader.log, other.log)
				}
			})
		}
	}
}
