package discovery

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Penalties for misbehaving peers. A forged signature is never accidental and causes an immediate ban. A malformed
// message may be accidental and counts as a strike.
const (
	banDuration  = 10 * time.Minute
	strikesToBan = 3
	// strikeTTL is the time after which strikes are forgotten.
	strikeTTL = 10 * time.Minute
)

// Rate limit for the syncs that one peer may request, per second.
const (
	serveRate  = rate.Limit(2)
	serveBurst = 20
)

// maxScores limits the number of peers that are tracked. The least recently seen peer is evicted first.
const maxScores = 1024

// scoreboard tracks each peer's protocol violations and sync requests, and disconnects or bans violators.
type scoreboard struct {
	d *Discovery
	// warnings rate-limits the log messages about violations.
	warnings *rate.Limiter

	mu    sync.Mutex
	peers map[PeerID]*peerScore
}

type peerScore struct {
	strikes int
	last    time.Time
	serves  *rate.Limiter
}

func newScoreboard(d *Discovery) *scoreboard {
	return &scoreboard{d: d, warnings: rate.NewLimiter(rate.Every(warnInterval), warnBurst), peers: make(map[PeerID]*peerScore)}
}

// getLocked returns a peer's score, creating it if necessary.
func (s *scoreboard) getLocked(p PeerID, now time.Time) *peerScore {
	r := s.peers[p]
	if r == nil {
		if len(s.peers) >= maxScores {
			s.evictOldest()
		}
		r = &peerScore{serves: rate.NewLimiter(serveRate, serveBurst)}
		s.peers[p] = r
	}
	if now.Sub(r.last) > strikeTTL {
		r.strikes = 0
	}
	r.last = now
	return r
}

func (s *scoreboard) evictOldest() {
	var oldest PeerID
	var last time.Time
	for p, r := range s.peers {
		if last.IsZero() || r.last.Before(last) {
			oldest, last = p, r.last
		}
	}
	delete(s.peers, oldest)
}

// strike records a violation and reports whether the peer should be banned.
func (s *scoreboard) strike(p PeerID, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.getLocked(p, now)
	r.strikes++
	if r.strikes < strikesToBan {
		return false
	}
	r.strikes = 0
	return true
}

// allowSync reports whether the peer's rate limit permits a sync now.
func (s *scoreboard) allowSync(p PeerID, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.getLocked(p, now).serves.AllowN(now, 1)
}

// Rate limit for warnings about misbehaving peers. Identities are free, so the number of such peers is unbounded.
// Excess warnings are logged at debug level, and the counters record all of them.
const (
	warnBurst    = 20
	warnInterval = time.Second
)

// logPenalty logs the action taken against a misbehaving peer.
func (s *scoreboard) logPenalty(what string, p PeerID, reason string) {
	level := slog.LevelWarn
	if !s.warnings.Allow() {
		level = slog.LevelDebug
	}
	s.d.log.Log(s.d.loopCtx, level, what, "peer", p, "reason", reason)
}

// penalize closes the connections of a peer that violated the protocol, and bans the peer on its third strike.
func (s *scoreboard) penalize(p PeerID, what string) {
	s.d.store.countRejection("violation")
	if s.strike(p, time.Now()) {
		s.ban(p, what)
		return
	}
	s.logPenalty("peer disconnected", p, what)
	s.d.host.Disconnect(p, link.CodeProtocolViolation)
}

// ban rejects the connections of a peer for banDuration.
func (s *scoreboard) ban(p PeerID, reason string) {
	s.logPenalty("peer banned", p, reason)
	s.d.store.countRejection("banned")
	s.d.host.Ban(p, banDuration)
}
