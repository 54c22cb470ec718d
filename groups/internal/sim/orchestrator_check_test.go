package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

var (
	errSecondHistory = errors.New("a member that has seen a durable history votes in a bootstrap")
	errErased        = errors.New("a member erases its data before it is readmitted")
)

const (
	maxMailboxDelay = time.Millisecond       // an engine handles a message within this time of its arrival
	maxWriteDelay   = 100 * time.Millisecond // a write is synced within this time
)

// auditor checks the messages and disk writes of durable members for two violations, errSecondHistory and errErased.
type auditor struct {
	w         *World
	disks     map[*disk]*diskAudit
	proposals map[wire.Ballot]core.HistoryID    // the history that each bootstrap ballot has proposed
	roots     map[core.HistoryID]core.HistoryID // the bootstrapped history from which each history descends
	found     []error                           // the first violation of each kind

	readmissions int // logs with commands that were erased after an admission
}

// diskAudit is what the auditor knows about the incarnations that share a disk.
type diskAudit struct {
	sawAt      time.Duration           // arrival of the first hello of a durable history; zero if there was none
	votes      map[core.HistoryID]bool // the histories that the member proposed or was asked to vote for before then
	holds      core.HistoryID          // the history whose commands are on the disk; zero if there are none
	member     core.MemberID           // the member that stored those commands
	admittedAt time.Duration           // arrival of the latest admission that allows erasing them
}

// newAuditor returns an auditor that observes w. The caller must also call onStatus, onCrash and checkSnapshots.
func newAuditor(w *World) *auditor {
	a := &auditor{
		w: w, disks: make(map[*disk]*diskAudit),
		proposals: make(map[wire.Ballot]core.HistoryID), roots: make(map[core.HistoryID]core.HistoryID),
	}
	w.Filter = func(_, to *Node, m wire.Message) bool { a.onReceive(to, m); return true }
	w.OnSend, w.OnWrite, w.OnApply = a.onSend, a.onWrite, a.onApply
	return a
}

func (a *auditor) of(n *Node) *diskAudit {
	if a.disks[n.disk] == nil {
		a.disks[n.disk] = &diskAudit{votes: make(map[core.HistoryID]bool)}
	}
	return a.disks[n.disk]
}

func (a *auditor) fail(kind error, n *Node, format string, args ...any) {
	if !errors.Is(errors.Join(a.found...), kind) {
		a.found = append(a.found, fmt.Errorf("%w: %v at %v %s", kind, n, a.w.now, fmt.Sprintf(format, args...)))
	}
}

// root returns the bootstrapped history from which a history descends.
func (a *auditor) root(o *wire.Ancestry) core.HistoryID {
	if len(o.Parents) == 0 {
		return o.HistoryID
	}
	return a.roots[o.Parents[0].HistoryID]
}

func (a *auditor) onStatus(n *Node) {
	if st := n.Status; st != nil && !st.HistoryID.IsZero() {
		a.roots[st.HistoryID] = a.root(&st.Ancestry)
	}
}

// onCrash excuses a member that had no time to record the history that it saw.
func (a *auditor) onCrash(n *Node) {
	if d := a.of(n); a.w.now-d.sawAt < maxWriteDelay {
		d.sawAt = 0
	}
}

func (a *auditor) onReceive(n *Node, m wire.Message) {
	d := a.of(n)
	switch m := m.(type) {
	case *wire.Hello:
		if d.sawAt == 0 && !m.HistoryID.IsZero() {
			d.sawAt = a.w.now
		}
	case *wire.Accept:
		if d.sawAt == 0 {
			d.votes[m.Value.HistoryID] = true // the vote is sent after a sync, and a hello may arrive in between
		}
	case *wire.Admitted:
		if core.MemberID(m.Member) != d.member && a.root(&m.Ancestry) == a.roots[d.holds] {
			d.admittedAt = a.w.now
		}
	}
}

// onSend checks the votes in a bootstrap. An Accept is the vote of the proposer.
func (a *auditor) onSend(n *Node, m wire.Message) {
	d := a.of(n)
	var history core.HistoryID
	switch m := m.(type) {
	case *wire.Accept:
		history = m.Value.HistoryID
		a.proposals[m.Ballot] = history
		if d.sawAt == 0 || a.w.now-d.sawAt < maxMailboxDelay {
			d.votes[history] = true
		}
	case *wire.Accepted:
		if m.Refused {
			return
		}
		history = a.proposals[m.Ballot]
	default:
		return
	}
	if !d.votes[history] {
		a.fail(errSecondHistory, n, "votes for %x, but saw a history at %v", history[:3], d.sawAt)
	}
}

// onApply records that a disk holds commands. A member applies only entries that are synced.
func (a *auditor) onApply(n *Node, _ Entry) {
	if d, st := a.of(n), n.Status; st != nil && !st.HistoryID.IsZero() && st.Committed > 0 {
		d.holds, d.member = st.HistoryID, st.Member
	}
}

// onWrite checks each batch that empties a log. A snapshot or a fork also resets the log, but keeps the commands.
func (a *auditor) onWrite(n *Node, b logstore.Batch) {
	d := a.of(n)
	if b.Begin == nil || b.Begin.GetIndex() > 1 || len(b.Entries) > 0 || d.holds.IsZero() {
		return
	}
	held, events := d.holds, len(n.Events)
	admitted := d.admittedAt != 0 && a.w.now-d.admittedAt < maxMailboxDelay
	a.w.After(0, func() { // the flush that follows the write reports the events and applies the remaining commands
		d.holds = core.HistoryID{}
		ended := slices.ContainsFunc(n.Events[events:], func(e core.Event) bool {
			return e.Kind == core.EventMerged || e.Kind == core.EventFollowed
		})
		if admitted {
			a.readmissions++
		} else if !ended {
			a.fail(errErased, n, "erases its log of %x", held[:3])
		}
	})
}

// checkSnapshots checks that a running member has a snapshot of the entries that it has removed from its log.
func (a *auditor) checkSnapshots(n *Node) {
	first, _ := n.disk.open.FirstIndex() // a log in memory does not fail
	if first <= 2 {
		return
	}
	for _, s := range n.disk.snapshots {
		if state, err := core.DecodeState(s.engine); err == nil && state.Index >= first-1 {
			return
		}
	}
	a.fail(errErased, n, "has no snapshot of the entries before %d", first)
}
