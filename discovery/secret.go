package discovery

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Limits for tracking and logging peers with a different network secret. Any program that knows the network name can
// cause a mismatch, under any number of identities.
const (
	strangersMost = 64
	// maxPendingRejections limits the rejected handshakes that are waiting to be processed.
	strangersNoted = 64
	// mismatchTTL is how long a peer is kept after its last rejection. Nodes redial a missing peer more often than
	// this, even if they have neighbors.
	strangerStays = 3 * time.Minute
	// mismatchWarnInterval is the minimum time between warnings about one peer.
	strangerAgain = 10 * time.Minute
	// mismatchWarnBurst is the number of warnings logged before the limit of one per minute applies.
	strangersBurst = 8
)

// mismatchTable tracks the peers that have this network's ID but a different network secret.
type strangers struct {
	// mu guards all following fields.
	mu    sync.Mutex
	loud  *rate.Limiter
	peers map[PeerID]*stranger
}

type stranger struct {
	since, last, told time.Time
	times             int
}

func newStrangers() *strangers {
	return &strangers{loud: rate.NewLimiter(rate.Every(time.Minute), strangersBurst), peers: make(map[PeerID]*stranger)}
}

// record records a rejected handshake and reports whether to log it.
func (s *strangers) refused(p PeerID, now time.Time) (warn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked(now)
	k := s.peers[p]
	if k == nil {
		if len(s.peers) >= strangersMost {
			return false
		}
		k = &stranger{since: now}
		s.peers[p] = k
	}
	k.last = now
	k.times++
	if !k.told.IsZero() && now.Sub(k.told) < strangerAgain || !s.loud.AllowN(now, 1) {
		return false
	}
	k.told = now
	return true
}

// forget removes a peer after a successful handshake.
func (s *strangers) forget(p PeerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.peers, p)
}

func (s *strangers) expireLocked(now time.Time) {
	for p, k := range s.peers {
		if now.Sub(k.last) > strangerStays {
			delete(s.peers, p)
		}
	}
}

// count returns the number of tracked peers. If the result is maxMismatches, there may be more.
func (s *strangers) count(now time.Time) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked(now)
	return len(s.peers)
}

func (s *strangers) status(now time.Time) []StrangerStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked(now)
	var out []StrangerStatus
	for p, k := range s.peers {
		out = append(out, StrangerStatus{p, k.since, k.last, k.times})
	}
	slices.SortFunc(out, func(a, b StrangerStatus) int { return cmp.Or(a.Since.Compare(b.Since), a.Peer.Compare(b.Peer)) })
	return out
}

// onRejectedHandshake queues a handshake that failed because of the secret or the version.
func (c *conns) noteRefused(e transport.Event) {
	if e.Code != link.CodeBadProof && e.Code != link.CodeIncompatibleVersion {
		return
	}
	c.mu.Lock()
	if len(c.refused) < strangersNoted {
		c.refused[e.Peer] = e
	}
	c.mu.Unlock()
	c.wake()
}

// drainRejected returns and clears the events queued by onRejectedHandshake.
func (c *conns) takeRefused() map[PeerID]transport.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.refused) == 0 {
		return nil
	}
	out := c.refused
	c.refused = make(map[PeerID]transport.Event)
	return out
}

// SecretMismatches implements [agent.Agent].
func (d inner) SecretMismatches() (out []agent.SecretMismatch) {
	for _, s := range d.estranged.status(time.Now()) {
		out = append(out, agent.SecretMismatch(s))
	}
	return out
}

// recordSecretMismatch records and logs a peer with a different network secret.
func (d *Discovery) estrange(p PeerID) {
	if d.estranged.refused(p, time.Now()) {
		d.log.Warn("rejected a peer of this network: it has another network secret, or only one of the two nodes has one", "peer", p)
	}
}

// Note describes a problem that keeps peers away and that only this node can see: either another node uses this node's
// key, or some peers have the same network name but a different secret. It is normally empty. The status of groups and
// streams includes this note.
func (d *Discovery) Note() string {
	if (inner{d}).HasDuplicate() {
		return duplicateNote
	}
	n := d.estranged.count(time.Now())
	if n == 0 {
		return ""
	}
	return strangersNote(n)
}

// mismatchNote describes n peers that were rejected because of their secret.
func strangersNote(n int) string {
	text := humanize.Count(n, "peer") + " of this network"
	switch {
	case n == 1:
		text += " is"
	case n >= strangersMost:
		text += " or more are"
	default:
		text += " are"
	}
	return text + " rejected: another network secret; all nodes need the same secret, or none"
}
