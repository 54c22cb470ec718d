package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// The liveness mode follows TigerBeetle's "Simulation Testing For Liveness". After the usual faults, only a quorum is connected
// and restarted. The faults of the other nodes never end, and the quorum must make progress nevertheless.
const (
	settleTime     = 30 * time.Second // for the first command
	progressPeriod = 15 * time.Second // for each further command
	progressRounds = 4
	slowestSync    = time.Second
)

// lastingFault is the fault of the nodes outside the quorum, in addition to the faults that they already have.
type lastingFault uint8

const (
	faultUnchanged lastingFault = iota
	faultDead
	faultBlackout // all nodes on disk crash, and only the quorum returns
	faultDeaf
	faultMute
	faultSomeLinks
	faultHungDisk
	faultHungApply
	faultCrashLoop
	lastingFaults
)

// checkLiveness ends the faults of a quorum only, and requires progress from it.
func (s *Scenario) checkLiveness() error {
	w := s.World
	if w.Rng.IntN(2) == 0 { // stop at the moment at which a status reports other voters
		last, voters := w.reported, votersOf(w.reported)
		w.Until(time.Minute, func() bool {
			changed := w.reported != last && !slices.Equal(votersOf(w.reported), voters)
			last = w.reported
			return changed
		})
	}
	quorum := s.drawQuorum()
	for end := w.now + 5*time.Minute; quorum == nil && w.now < end; quorum = s.drawQuorum() {
		w.Run(time.Second) // too many voters are leaving, or wait for their replacement
	}
	if quorum == nil {
		return cmp.Or(s.checker.err, fmt.Errorf("%w: %v", errQuorumLost, s.describe()))
	}
	fault := lastingFault(w.Rng.IntN(int(lastingFaults)))
	w.tracef("only %v recover; the others have fault %d", quorum, fault)
	s.stopped, s.frozen = true, true
	w.Net.Loss, w.Net.Duplicate = 0, 0
	for _, n := range w.nodes {
		if !slices.Contains(quorum, n) {
			s.applyLastingFault(n, fault, quorum)
		}
	}
	s.repair(quorum, fault == faultBlackout)

	idle, probes := w.Rng.IntN(3) == 0, make([]*Op, len(quorum))
	for round, limit := 0, settleTime; round < progressRounds; round, limit = round+1, progressPeriod {
		if !s.commitsWithin(limit, quorum, probes, idle) {
			return fmt.Errorf("the quorum %v has committed nothing for %v in round %d beside fault %d: %v", quorum, limit, round, fault, s.describe())
		}
	}
	s.count()
	s.checker.compareLogs(w.nodes)
	if s.checker.err == nil && Linearizable(s.History, s.CheckTimeout) == porcupine.Illegal {
		return fmt.Errorf("the history of %d operations is not linearizable", len(s.History))
	}
	return s.checker.err
}

// drawQuorum returns a minimal set of intact nodes that is a quorum of the reported voters, and remains one if the changes
// in flight take effect. It returns nil if there is none.
func (s *Scenario) drawQuorum() (quorum []*Node) {
	w, sets := s.World, s.World.voterSets()
	for _, i := range w.Rng.Perm(len(w.nodes)) {
		if n := w.nodes[i]; (n.Alive || n.disk != nil) && !(n.Alive && (n.leaving || n.closing)) && n.Status != nil {
			quorum = append(quorum, n)
		}
	}
	if !isQuorumOfAll(quorum, sets) {
		return nil
	}
	for i := range slices.Backward(quorum) {
		if fewer := slices.Delete(slices.Clone(quorum), i, i+1); isQuorumOfAll(fewer, sets) {
			quorum = fewer
		}
	}
	return quorum
}

// applyLastingFault gives a node a fault that never ends.
func (s *Scenario) applyLastingFault(n *Node, fault lastingFault, quorum []*Node) {
	const forever = 24 * time.Hour
	w := s.World
	switch {
	case fault == faultDead || fault == faultBlackout:
		w.Crash(n, w.Rng.IntN(2) == 0)
	case fault == faultHungDisk && n.disk != nil:
		w.HangDisk(n.Index, forever)
	case fault == faultHungApply:
		n.ApplyDelay = forever
	case fault == faultCrashLoop:
		s.crashRepeatedly(n.Index, time.Duration(1000+w.Rng.IntN(8000))*time.Millisecond, quorum)
	}
	for i := range w.nodes {
		both := fault == faultSomeLinks && w.Rng.IntN(2) == 0
		if i != n.Index && (both || fault == faultDeaf) {
			w.Block(i, n.Index)
		}
		if i != n.Index && (both || fault == faultMute) {
			w.Block(n.Index, i)
		}
	}
}

// crashRepeatedly crashes and restarts a node. The group may promote such a node while it is healthy, so the crashes pause while
// the chosen nodes are no quorum by themselves.
func (s *Scenario) crashRepeatedly(index int, period time.Duration, quorum []*Node) {
	w := s.World
	if isQuorumOfAll(quorum, w.voterSets()) {
		w.Crash(w.nodes[index], true)
		w.After(period/3, func() { w.Start(index, core.Normal, joinOnly) })
	}
	w.After(period, func() { s.crashRepeatedly(index, period, quorum) })
}

// repair ends the faults of the nodes and of the links among them. It may leave some or all of their disks slow.
func (s *Scenario) repair(nodes []*Node, crashFirst bool) {
	w := s.World
	slow := w.Rng.IntN(2) * (1 + w.Rng.IntN(len(nodes)))
	for i, n := range nodes {
		for _, other := range nodes {
			if link := [2]int{n.Index, other.Index}; w.blocked[link] {
				delete(w.blocked, link)
				w.breakBond(n, other, true)
			}
		}
		n.ApplyDelay = 0
		n.resume()
		if n.disk == nil {
			continue
		}
		if crashFirst || n.disk.hungUntil > w.now {
			w.Crash(n, false)
			n.disk.hungUntil = 0
		}
		if i < slow {
			n.disk.setSyncTime(slowestSync / time.Duration(1+w.Rng.IntN(3)))
		}
	}
	for _, n := range nodes {
		if !n.Alive {
			w.Start(n.Index, core.Normal, joinOnly)
		}
	}
}

// commitsWithin runs for the given time, and reports whether a command has succeeded on one of the nodes. probes holds the
// command in flight on each node. If idle is set, no command follows the first success.
func (s *Scenario) commitsWithin(limit time.Duration, nodes []*Node, probes []*Op, idle bool) (ok bool) {
	w := s.World
	for range limit / time.Second {
		for i, n := range nodes {
			if probes[i] == nil && !(ok && idle) {
				s.calls++
				probes[i] = &Op{ID: s.calls, Register: "probe", Call: fmt.Sprintf("%d:a probe 1", s.calls)}
				w.Submit(w.nodes[n.Index], probes[i], nil)
			}
		}
		w.Run(time.Second)
		for i, o := range probes {
			if o != nil && o.Done {
				ok, probes[i] = ok || o.OK, nil
			}
		}
	}
	return ok
}
