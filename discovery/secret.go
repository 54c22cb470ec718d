package discovery

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Limits for tracking and logging peers with a different network secret or an incompatible release. Any program that knows the network name can
// cause a mismatch, under any number of identities.
const (
	maxMismatches = 64
	// maxPendingRejections limits the rejected handshakes that are waiting to be processed.
	maxPendingRejections = 64
	// mismatchTTL is how long a peer is kept after its last rejection. Nodes redial a missing peer more often than
	// this, even if they have neighbors.
	mismatchTTL = 3 * time.Minute
	// mismatchWarnInterval is the minimum time between warnings about one peer.
	mismatchWarnInterval = 10 * time.Minute
	// mismatchWarnBurst is the number of warnings logged before the limit of one per minute applies.
	mismatchWarnBurst = 8
)

// mismatchTable tracks the peers that have this network's ID, but a different network secret or an incompatible release.
type mismatchTable struct {
	// mu guards all following fields.
	mu       sync.Mutex
	warnings *rate.Limiter
	peers    map[PeerID]*mismatch
}

type mismatch struct {
	since, last, warnedAt time.Time
	times                 int
	release               string // describes the incompatible release; empty if the secret differs
}

func newMismatchTable() *mismatchTable {
	return &mismatchTable{warnings: rate.NewLimiter(rate.Every(time.Minute), mismatchWarnBurst), peers: make(map[PeerID]*mismatch)}
}

// record records a rejected handshake and reports whether to log it. release is empty if the secret was the cause.
func (t *mismatchTable) record(p PeerID, release string, now time.Time) (warn bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked(now)
	k := t.peers[p]
	if k == nil {
		if len(t.peers) >= maxMismatches {
			return false
		}
		k = &mismatch{since: now}
		t.peers[p] = k
	}
	k.last, k.release = now, release
	k.times++
	if !k.warnedAt.IsZero() && now.Sub(k.warnedAt) < mismatchWarnInterval || !t.warnings.AllowN(now, 1) {
		return false
	}
	k.warnedAt = now
	return true
}

// forget removes a peer after a successful handshake.
func (t *mismatchTable) forget(p PeerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.peers, p)
}

func (t *mismatchTable) expireLocked(now time.Time) {
	maps.DeleteFunc(t.peers, func(_ PeerID, k *mismatch) bool { return now.Sub(k.last) > mismatchTTL })
}

// since reports whether a handshake with a peer has failed because of the secret since the peer's start. An earlier run may have had
// another secret.
func (t *mismatchTable) since(p PeerID, start time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.peers[p]
	return k != nil && k.release == "" && !k.last.Before(start)
}

// all returns the tracked peers, in the order of their first rejection. If it returns maxMismatches, there may be more.
func (t *mismatchTable) all(now time.Time) (out []agent.Mismatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked(now)
	for p, k := range t.peers {
		out = append(out, agent.Mismatch{Peer: p, Since: k.since, Last: k.last, Times: k.times, Release: k.release})
	}
	slices.SortFunc(out, func(a, b agent.Mismatch) int { return cmp.Or(a.Since.Compare(b.Since), a.Peer.Compare(b.Peer)) })
	return out
}

// status returns the peers with a different secret.
func (t *mismatchTable) status(now time.Time) (out []StrangerStatus) {
	for _, m := range t.all(now) {
		if m.Release == "" {
			out = append(out, StrangerStatus{m.Peer, m.Since, m.Last, m.Times})
		}
	}
	return out
}

// onRejectedHandshake queues a handshake that failed because of the secret or the version.
func (c *connMonitor) onRejectedHandshake(e transport.Event) {
	if e.Code != link.CodeBadProof && e.Code != link.CodeIncompatibleVersion {
		return
	}
	c.mu.Lock()
	if len(c.rejected) < maxPendingRejections {
		c.rejected[e.Peer] = e
	}
	c.mu.Unlock()
	c.wake()
}

// drainRejected returns and clears the events queued by onRejectedHandshake.
func (c *connMonitor) drainRejected() map[PeerID]transport.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.rejected) == 0 {
		return nil
	}
	out := c.rejected
	c.rejected = make(map[PeerID]transport.Event)
	return out
}

// Mismatches implements [agent.Agent].
func (na nodeAgent) Mismatches() []agent.Mismatch { return na.mismatches.all(time.Now()) }

// recordMismatch records and logs a handshake that failed because of the secret or the version.
func (d *Discovery) recordMismatch(e transport.Event) {
	if e.Code == link.CodeBadProof {
		if d.mismatches.record(e.Peer, "", time.Now()) {
			d.log.Warn("rejected a peer of this network: it has another network secret, or only one of the two nodes has one", "peer", e.Peer)
		}
		return
	}
	release := cmp.Or(e.Detail, transport.UpgradeAdvice) // A close frame from the peer has only the code.
	if d.mismatches.record(e.Peer, release, time.Now()) {
		d.log.Warn("a peer runs an incompatible release of mosaik", "peer", e.Peer, "why", release)
	}
}

// Note describes a problem that keeps peers away and that only this node can see: another node uses this node's key,
// some peers have the same network name but a different secret, or this node lacks the secret that it needs to dial its
// peers. It is normally empty. The status of groups and streams includes this note.
func (d *Discovery) Note() string {
	if (nodeAgent{d}).HasDuplicate() {
		return duplicateNote
	}
	n := len(d.mismatches.status(time.Now()))
	if n == 0 {
		return d.undialed.note()
	}
	return mismatchNote(n)
}

// mismatchNote describes n peers that were rejected because of their secret.
func mismatchNote(n int) string {
	text := humanize.Count(n, "peer") + " of this network"
	switch {
	case n == 1:
		text += " is"
	case n >= maxMismatches:
		text += " or more are"
	default:
		text += " are"
	}
	return text + " rejected: another network secret; all nodes need the same MOSAIK_SECRET, or none"
}
