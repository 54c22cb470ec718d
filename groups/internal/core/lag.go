package core

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

const (
	toleratedLag  = time.Second     // beyond what the delays of the other voters explain
	lagPeriod     = 2 * time.Second // how long the lag must exceed that limit, and later stay below it
	maxLagSamples = 128

	// A smaller lag is normal under load and is announced as zero, because each change costs a hello to every peer.
	minAnnouncedLag = toleratedLag / 3
)

// LagCause is the reason why an online member stays behind its peers.
type LagCause uint8

const (
	NotLagging LagCause = iota
	LagDisk             // its writes to the log are slow
	LagApply            // its state machine is slow
	LagLink             // the entries have not arrived
)

// lagMonitor detects that this member stays behind its peers. The lag is the time for which the member has known of a commit
// without applying it. Like a stall, it is measured in ticks. The members announce their lags, so that none of them counts as
// lagging if all are equally slow.
type lagMonitor struct {
	component
	elapsed   time.Duration  // sum of all ticks
	samples   []commitSample // oldest first; applied samples are removed on the next tick
	recent    peak           // the lag that this member announces
	excess    time.Duration  // grows to lagPeriod while the lag is too large, and otherwise shrinks to zero
	cause     LagCause
	wasOnline bool         // at the last tick
	notified  commitSample // on the leader, the commit index at the last call of notifyFollowers
}

// commitSample is a commit index, with the value of lagMonitor.elapsed at which it became known.
type commitSample struct {
	index uint64
	at    time.Duration
}

// idle reports whether ticks would change nothing. A member that quiesced earlier would keep reporting an outdated lag.
func (lm *lagMonitor) idle() bool {
	return lm.excess == 0 && lm.recent.value == 0 && lm.applied >= lm.leaderCommit
}

// pollsPeers reports whether this member needs recent hellos for smallestPeerLag.
func (lm *lagMonitor) pollsPeers() bool { return lm.recent.value > 0 }

// lag returns the current lag.
func (lm *lagMonitor) lag() time.Duration {
	for _, s := range lm.samples {
		if s.index > lm.applied {
			return min(lm.elapsed-s.at, wire.MaxDelay)
		}
	}
	return 0
}

// tick measures the lag, and decides whether the member is lagging.
func (lm *lagMonitor) tick() {
	lm.elapsed += lm.cfg.Tick
	lm.sample()
	announced := lm.lag()
	if announced < minAnnouncedLag {
		announced = 0
	}
	lm.recent.observe(lm.elapsed, announced, lagPeriod)

	before, cause := lm.lagging(), lm.excessCause()
	online := lm.r.online()
	switch {
	case cause != NotLagging && !lm.wasOnline:
		// A member that is coming online is judged at once, so that it is not reported as ready in the meantime.
		lm.excess = lagPeriod
	case cause != NotLagging:
		lm.excess = min(lm.excess+lm.cfg.Tick, lagPeriod)
	case !lm.wasOnline:
		lm.excess = 0
	default:
		lm.excess = max(lm.excess-lm.cfg.Tick, 0)
	}
	// The cause changes only when excess reaches one of its limits, so that the status does not flap.
	if lm.excess == 0 || lm.excess == lagPeriod {
		lm.cause = cause
	}
	if lm.cause != before || online != lm.wasOnline {
		lm.statusChanged()
	}
	lm.wasOnline = online
	if lm.isLeader() {
		lm.notifyFollowers()
	}
}

// sample records the highest known commit index. If there is no room, it first drops every other sample, which understates the lag.
func (lm *lagMonitor) sample() {
	lm.samples = slices.DeleteFunc(lm.samples, func(s commitSample) bool { return s.index <= lm.applied })
	index, n := max(lm.commitIndex, lm.leaderCommit), len(lm.samples)
	sampled := n > 0 && index <= lm.samples[n-1].index // the lag counts from the first sample of an index
	if index <= lm.applied || sampled {
		return
	}
	if n == maxLagSamples {
		for i := range n / 2 {
			lm.samples[i] = lm.samples[2*i]
		}
		lm.samples = lm.samples[:n/2]
	}
	lm.samples = append(lm.samples, commitSample{index, lm.elapsed})
}

// lagging returns why this member is lagging. A member that is coming online is judged by its current lag alone.
func (lm *lagMonitor) lagging() LagCause {
	if lm.wasOnline {
		return lm.cause
	}
	if cause := lm.excessCause(); cause != NotLagging {
		return cmp.Or(lm.cause, cause) // the backlog of a disk that has just recovered is not the state machine's fault
	}
	return NotLagging
}

// excessCause returns the cause of the current lag if the delays of the other voters do not explain it.
func (lm *lagMonitor) excessCause() LagCause {
	lag := lm.lag()
	switch {
	// The first comparison only avoids the cost of the second.
	case lag < toleratedLag || lag < toleratedLag+delayFactor*(lm.smallestPeerLag()+lm.r.quorumSync()):
		return NotLagging
	case lm.r.disk.stalled() || delayFactor*lm.r.disk.latency() >= lag:
		return LagDisk
	case lm.applied < lm.delivered:
		return LagApply
	default:
		return LagLink
	}
}

// smallestPeerLag returns the smallest lag that another voter announces, or wire.MaxDelay if there is none. A voter that is
// silent or has no leader learns of no commits, so its lag means nothing.
func (lm *lagMonitor) smallestPeerLag() time.Duration {
	smallest := wire.MaxDelay
	for p := range lm.workingVoters {
		if !p.hasSentHello() {
			continue // its lag is unknown, and must not count as zero
		}
		if !p.hello.Leader.IsZero() && lm.now-p.lastSeen < lm.responseTimeout(lagPeriod) {
			smallest = min(smallest, p.condition.Delays().Lag)
		}
	}
	return smallest
}

// notifyFollowers sends the commit index in a hello to the members that lack older entries. Appends, which also carry it, may
// wait on a slow link or for a snapshot.
func (lm *lagMonitor) notifyFollowers() {
	// The first comparison only avoids the cost of the second on most ticks.
	if waited := lm.elapsed - lm.notified.at; waited < toleratedLag || waited < lm.responseTimeout(toleratedLag) {
		return
	}
	lm.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
		if row := lm.table.Get(m); p.Match < lm.notified.index && row != nil && lm.bondedWith(row.Peer) {
			lm.r.hellos.sendHello(row.Peer, false)
		}
	})
	lm.notified = commitSample{lm.commitIndex, lm.elapsed}
}
