package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Scenario is a simulation with clients and faults, all derived from a seed.
type Scenario struct {
	Seed          uint64
	Bugs          Bugs
	Length        time.Duration // virtual time during which faults are injected
	CheckTimeout  time.Duration // real-time limit for the linearizability check
	Disks         Disks
	Removals      bool // members ask to remove peers that they cannot reach
	PolicyChanges bool // members change the group's policy
	Purges        bool // members purge their logs and change their shares; markers are otherwise rare
	Liveness      bool // only the faults of a quorum end; see liveness.go

	World   *World // created by Run if nil
	History []*Op  // all client operations, in start order
	Stats   Stats

	checker         *checker
	maxNodes        int // maximum number of nodes
	calls           int // number of the latest call
	changes         int // number of policy changes requested
	clients         int
	registers       []string
	idleUntil       time.Duration // clients are idle until this time
	isolateAfterAck bool          // the leader is isolated after its next acknowledgment
	stopped         bool          // faults and clients have stopped
	frozen          bool          // crashed nodes stay down
	wipedInChange   bool          // a disk was erased during a change of the voters
}

// Stats counts the events of a scenario.
type Stats struct {
	// Operations, by outcome.
	Done, Unknown, Rejected int
	// Node events.
	Crashes, Leaves, Joins int
	// Leaders counts the terms that had a leader.
	Leaders int
	// Lost counts groups that lost their quorum permanently, or lost commands in a fork.
	Lost int
	// Installed counts installed snapshots.
	Installed int
	// Forks counts groups that recovered from permanent quorum loss.
	Forks int
	// Faults that need disks: lost disks, crashes of all nodes, graceful shutdowns, and hung disks.
	Wiped, Blackouts, Closes, Hangs int
	// Witnessed counts histories that were too hard for porcupine and were decided by checkWitness.
	Witnessed        int
	QuiescentTicks   int // ticks of quiescent engines
	DriverHeartbeats int // heartbeats handled without the engine
	Leased           int // reads served under a lease
	Direct           int // reads confirmed without the engine
	Expelled         int // members removed on request
	Configured       int // successful policy changes
}

// Add adds o to s.
func (s *Stats) Add(o Stats) {
	s.Done += o.Done
	s.Unknown += o.Unknown
	s.Rejected += o.Rejected
	s.Crashes += o.Crashes
	s.Leaves += o.Leaves
	s.Joins += o.Joins
	s.Leaders += o.Leaders
	s.Lost += o.Lost
	s.Installed += o.Installed
	s.Forks += o.Forks
	s.Wiped += o.Wiped
	s.Witnessed += o.Witnessed
	s.Blackouts += o.Blackouts
	s.Closes += o.Closes
	s.Hangs += o.Hangs
	s.QuiescentTicks += o.QuiescentTicks
	s.DriverHeartbeats += o.DriverHeartbeats
	s.Leased += o.Leased
	s.Direct += o.Direct
	s.Expelled += o.Expelled
	s.Configured += o.Configured
}

// Run runs the scenario and returns the first violation of the group's guarantees.
func (s *Scenario) Run() error {
	w := s.World
	if w == nil {
		w = New(s.Seed, Network{})
		s.World = w
	}
	w.Bugs = s.Bugs
	s.checker = newChecker()
	w.OnStatus, w.OnOpDone = s.checker.checkStatus, s.onOpDone
	n := 3 + w.Rng.IntN(3)
	s.maxNodes = n + w.Rng.IntN(3)
	w.Net = Network{Delay: time.Millisecond, Jitter: time.Duration(1+w.Rng.IntN(20)) * time.Millisecond}
	w.drawSlowLinks(s.maxNodes)
	w.Adaptive = s.Seed%2 == 1
	s.registers = []string{"x", "y", "z"}[:1+w.Rng.IntN(3)]
	s.tune()
	skews := rand.New(rand.NewPCG(s.Seed, 0xc10c))
	for i := range s.maxNodes {
		w.Skews[i] = time.Duration(skews.Int64N(int64(20*time.Minute))) - 10*time.Minute
	}
	expect := 1 + w.Rng.IntN(n)
	for i := range n {
		pref := core.Normal
		if i > 2 && w.Rng.IntN(4) == 0 {
			pref = core.Observer
		} else if w.Rng.IntN(8) == 0 {
			pref = core.Reluctant
		}
		s.assignDisk(i)
		w.Start(i, pref, expect)
	}
	formTimeout := 40 * time.Second
	if w.Distances != nil {
		formTimeout = 90 * time.Second
	}
	if !w.Until(formTimeout, s.converged) {
		return fmt.Errorf("the group did not form: %v", s.describe())
	}
	if w.LeaseError > 0 {
		for _, n := range w.nodes {
			s.drift(n)
		}
	}
	history := w.nodes[0].Status.HistoryID
	s.clients = 2 + w.Rng.IntN(4)
	for c := range s.clients {
		s.client(c)
	}
	if w.Rng.IntN(2) == 0 {
		w.Net.Loss = float64(w.Rng.IntN(5)) / 100
		w.Net.Duplicate = float64(w.Rng.IntN(5)) / 100
	}
	s.scheduleFault()
	if s.Removals {
		s.scheduleRemovals()
		v := newRemovalChecker()
		w.OnStatus = func(n *Node) {
			s.checker.checkStatus(n)
			if err := v.check(n); err != nil {
				s.checker.fail("%w", err)
			}
		}
	}
	if s.PolicyChanges {
		s.schedulePolicyChange()
	}
	if s.Seed%3 == 0 {
		s.scheduleIdlePeriod()
	}
	s.watch()
	w.Until(s.Length, func() bool { return s.checker.err != nil })
	if s.Liveness {
		return s.checkLiveness()
	}

	// Once the faults stop, the group must recover.
	s.stopped = true
	w.Net.Loss, w.Net.Duplicate = 0, 0
	w.Heal()
	for _, n := range w.nodes {
		n.ApplyDelay = 0
		n.resume()
		s.restart(n)
	}
	finished := func() bool { return s.checker.err != nil || s.converged() && s.idle() }
	recovered := w.Until(120*time.Second, finished)
	for range 3 { // a member may still be leaving
		if recovered && s.checker.err == nil {
			w.Run(2 * time.Second)
			recovered = w.Until(60*time.Second, finished)
		}
	}
	s.count()
	s.checker.compareLogs(w.nodes)
	switch {
	case s.checker.err != nil:
		return s.checker.err
	case !recovered && s.quorumLost():
		s.Stats.Lost++
	case !recovered:
		return fmt.Errorf("the group did not recover: %v", s.describe())
	default:
		forked := w.nodes[0].Status.HistoryID != history
		if forked {
			s.Stats.Forks++
		}
		switch err := checkOutcomes(s.History, w.nodes); {
		case err != nil && forked:
			s.Stats.Lost++
		case err != nil:
			return err
		}
		var differ error
		w.Until(60*time.Second, func() bool { // a change may be in flight, and on slow disks the status shows it late
			differ = cmp.Or(sameMembers(w.nodes), s.checker.checkFinalPolicies(w.nodes))
			return differ == nil
		})
		if differ != nil {
			return differ
		}
	}
	verdict := Linearizable(s.History, s.CheckTimeout)
	if verdict != porcupine.Illegal && recovered && s.Stats.Lost == 0 {
		if err := checkWitness(s.History, w.nodes[0].Log); err != nil {
			return err
		}
		if verdict == porcupine.Unknown {
			s.Stats.Witnessed++
		}
		verdict = porcupine.Ok
	}
	switch verdict {
	case porcupine.Ok:
		if s.Stats.Lost > 0 {
			return fmt.Errorf("%w: %v", errQuorumLost, s.describe())
		}
		return nil
	case porcupine.Illegal:
		return fmt.Errorf("the history of %d operations is not linearizable", len(s.History))
	default:
		return fmt.Errorf("%w: %d operations", errUnchecked, len(s.History))
	}
}

// drawSlowLinks gives two of seven seeds round trips of up to 800 ms, to all or some of the nodes, and a backlog that
// urgent messages overtake.
func (w *World) drawSlowLinks(nodes int) {
	if w.seed%7 != 6 && w.seed%7 != 4 {
		return
	}
	rng := rand.New(rand.NewPCG(w.seed, 0x510))
	w.Net.Backlog = time.Duration(rng.IntN(500)) * time.Millisecond
	w.Distances = make(map[int]time.Duration)
	distance := time.Duration(rng.IntN(9)) * 50 * time.Millisecond
	for _, i := range rng.Perm(nodes)[rng.IntN(nodes):] {
		w.Distances[i] = distance
	}
}

// tune draws random engine limits, including limits that are small enough to be reached.
func (s *Scenario) tune() {
	rng := s.World.Rng
	inflight, voters, entry := 1+rng.IntN(4), 3+2*rng.IntN(2), 1<<20
	if rng.IntN(3) == 0 {
		entry = 48
	}
	keep := 5 + rng.IntN(20)
	limit := keep * (1 + rng.IntN(3))
	snapshots := rng.IntN(3) > 0
	if s.Purges {
		snapshots, limit = true, 100_000
		s.schedulePurge()
	}
	s.World.Tune = func(c *core.Config) {
		c.MaxInflight, c.MaxVoters, c.MaxEntryBytes, c.VoteInMemory = inflight, voters, int32(entry), s.Seed%4 == 0
		c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = snapshots, 1<<10, keep, limit, 1<<20
	}
}

// errQuorumLost reports that the scenario itself destroyed the group. It erased a node that looked dispensable, but a
// membership change that was in flight then committed anyway. A volatile group cannot survive that, so it must be rare.
var errQuorumLost = errors.New("a majority of the voters lost their state")

// errUnchecked reports that the linearizability check timed out.
var errUnchecked = errors.New("linearizability check timed out")

// quorumLost reports whether too few of the last committed voters still exist to form a quorum.
func (s *Scenario) quorumLost() bool {
	var last *core.Status
	for _, n := range s.World.nodes {
		if st := n.Status; st != nil && (last == nil || st.RaftIndex > last.RaftIndex) {
			last = st
		}
	}
	voters, lost := 0, 0
	for _, m := range last.Members {
		if !m.Voter {
			continue
		}
		voters++
		if st := s.World.nodes[int(m.Peer[0])-1].Status; st == nil || st.Member != m.ID {
			lost++
		}
	}
	return voters > 0 && lost > (voters-1)/2
}

// converged reports whether the world has converged.
func (s *Scenario) converged() bool { return s.World.Converged() }

// Converged reports whether all nodes are running and online in one history that has no other members.
func (w *World) Converged() bool {
	for _, n := range w.nodes {
		if !n.Alive || n.Left || n.Status == nil || !n.Status.Online || len(n.Status.Members) != len(w.nodes) ||
			n.Status.HistoryID != w.nodes[0].Status.HistoryID {
			return false
		}
	}
	return true
}

// idle reports whether no operation is in flight and all replicas have applied the same number of entries.
func (s *Scenario) idle() bool {
	for _, o := range s.History {
		if !o.Done {
			return false
		}
	}
	for _, n := range s.World.nodes {
		if len(n.Log) != len(s.World.nodes[0].Log) {
			return false
		}
	}
	return true
}

func (s *Scenario) describe() []string {
	var out []string
	for _, n := range s.World.nodes {
		if n.Status == nil {
			out = append(out, fmt.Sprintf("%v alive=%v without status", n, n.Alive))
			continue
		}
		out = append(out, fmt.Sprintf("%v alive=%v role=%d term=%d online=%v %q members=%d/%d voters history=%x applied=%d fatal=%v",
			n, n.Alive, n.Status.Role, n.Status.Term, n.Status.Online, n.Status.Reason, len(n.Status.Members), n.Status.Voters,
			n.Status.HistoryID[:3], len(n.Log), n.Fatal))
		for _, m := range n.Status.Members {
			out = append(out, fmt.Sprintf("  %x on n%d voter=%v reachable=%v", m.ID, int(m.Peer[0])-1, m.Voter, m.Reachable))
		}
	}
	for _, o := range s.History {
		if !o.Done {
			out = append(out, fmt.Sprintf("%v is pending since %v", o, o.Start))
		}
	}
	return out
}

func (s *Scenario) count() {
	st := &s.Stats
	for _, o := range s.History {
		switch {
		case o.OK || o.Acked:
			st.Done++
		case o.Unknown || !o.Done:
			st.Unknown++
		default:
			st.Rejected++
		}
	}
	st.Leaders = len(s.checker.leaders)
	st.Installed = s.World.Installed
	st.QuiescentTicks, st.DriverHeartbeats, st.Leased, st.Direct = s.World.quiescentTicks, s.World.driverHeartbeats, s.World.leaseReads, s.World.directReads
}

// client runs operations in a loop, each on a random node, and occasionally several at once.
func (s *Scenario) client(c int) {
	w := s.World
	if s.stopped {
		return
	}
	if w.now < s.idleUntil {
		w.After(s.idleUntil-w.now+time.Duration(w.Rng.IntN(200))*time.Millisecond, func() { s.client(c) })
		return
	}
	n := w.nodes[w.Rng.IntN(len(w.nodes))]
	left := 1
	if w.Rng.IntN(10) == 0 {
		left = 2 + w.Rng.IntN(3)
	}
	then := func() {
		left--
		if left == 0 {
			w.After(time.Duration(1+w.Rng.IntN(200))*time.Millisecond, func() { s.client(c) })
		}
	}
	for range left {
		s.startOp(c, n, then)
	}
}

// scheduleIdlePeriod repeatedly idles all clients for a few seconds, so that the group becomes quiescent.
func (s *Scenario) scheduleIdlePeriod() {
	w := s.World
	w.After(time.Duration(2000+w.Rng.IntN(8000))*time.Millisecond, func() {
		s.idleUntil = w.now + time.Duration(2000+w.Rng.IntN(6000))*time.Millisecond
		w.After(s.idleUntil-w.now, s.scheduleIdlePeriod)
	})
}

// startOp starts a random operation.
func (s *Scenario) startOp(c int, n *Node, then func()) {
	w := s.World
	o := &Op{Client: c, Register: s.registers[w.Rng.IntN(len(s.registers))]}
	s.History = append(s.History, o)
	if w.Rng.IntN(4) == 0 {
		w.Read(n, o, then)
	} else {
		s.calls++
		o.ID = s.calls
		o.Call = fmt.Sprintf("%d:", o.ID)
		for i := range 1 + w.Rng.IntN(8)/6 {
			if i > 0 {
				o.Call += ";"
			}
			if w.Rng.IntN(3) == 0 {
				o.Call += fmt.Sprintf("w %s %d", o.Register, 1000*w.Rng.IntN(1000))
			} else {
				o.Call += fmt.Sprintf("a %s %d", o.Register, 1+w.Rng.IntN(9))
			}
		}
		o.Feed = w.Rng.IntN(8) == 0
		w.Submit(n, o, then)
	}
	if o.Done {
		return
	}
	w.AbandonOnCrash(o)
	if w.Rng.IntN(10) == 0 { // a caller with a timeout
		w.After(time.Duration(w.Rng.IntN(3000))*time.Millisecond, func() { w.Cancel(o) })
	}
}

// watch periodically compares the replicas.
func (s *Scenario) watch() {
	s.World.After(500*time.Millisecond, func() {
		s.checker.compareLogs(s.World.nodes)
		if s.checker.err == nil && !s.stopped {
			s.watch()
		}
	})
}
