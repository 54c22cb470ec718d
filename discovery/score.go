package discovery

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/internal/link"
)

// Penalties for misbehaving peers. A forged signature is never accidental and causes an immediate ban. A malformed
// message may be accidental and counts as a strike.
const (
	banFor       = 10 * time.Minute
	strikesToBan = 3
	// strikeTTL is the time after which strikes are forgotten.
	strikeFor = 10 * time.Minute
)

// Rate limit for the syncs that one peer may request, per second.
const (
	serveRate  = rate.Limit(2)
	serveBurst = 20
)

// maxScores limits the number of peers that are tracked. The least recently seen peer is evicted first.
const maxScores = 1024

// scoreboard tracks each peer's protocol violations and sync requests.
type scores struct {
	// warnings rate-limits the log messages about violations.
	warnings *rate.Limiter

	mu    sync.Mutex
	peers map[PeerID]*record
}

type record struct {
	strikes int
	last    time.Time
	serves  *rate.Limiter
}

func newScores() *scores {
	return &scores{warnings: rate.NewLimiter(rate.Every(warnEvery), warnBurst), peers: make(map[PeerID]*record)}
}

// getLocked returns a peer's score, creating it if necessary.
func (c *scores) of(p PeerID, now time.Time) *record {
	r := c.peers[p]
	if r == nil {
		if len(c.peers) >= maxScores {
			c.forgetOldest()
		}
		r = &record{serves: rate.NewLimiter(serveRate, serveBurst)}
		c.peers[p] = r
	}
	if now.Sub(r.last) > strikeFor {
		r.strikes = 0
	}
	r.last = now
	return r
}

func (c *scores) forgetOldest() {
	var oldest PeerID
	var last time.Time
	for p, r := range c.peers {
		if last.IsZero() || r.last.Before(last) {
			oldest, last = p, r.last
		}
	}
	delete(c.peers, oldest)
}

// strike records a violation and reports whether the peer should be banned.
func (c *scores) strike(p PeerID, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.of(p, now)
	r.strikes++
	if r.strikes < strikesToBan {
		return false
	}
	r.strikes = 0
	return true
}

// allowSync reports whether the peer's rate limit permits a sync now.
func (c *scores) mayAsk(p PeerID, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.of(p, now).serves.AllowN(now, 1)
}

// Rate limit for warnings about misbehaving peers. Identities are free, so the number of such peers is unbounded.
// Excess warnings are logged at debug level, and the counters record all of them.
const (
	warnBurst = 20
	warnEvery = time.Second
)

// logPenalty logs the action taken against a misbehaving peer.
func (d *Discovery) warn(what string, p PeerID, reason string) {
	level := slog.LevelWarn
	if !d.scores.warnings.Allow() {
		level = slog.LevelDebug
	}
	d.log.Log(d.loopCtx, level, what, "peer", p, "reason", reason)
}

// penalize closes the connections of a peer that violated the protocol, and bans the peer on its third strike.
func (d *Discovery) blame(p PeerID, what string) {
	d.store.refuse("violation")
	if d.scores.strike(p, time.Now()) {
		d.warn("peer banned", p, what)
		d.store.refuse("banned")
		d.host.Ban(p, banFor)
		return
	}
	d.warn("peer disconnected", p, what)
	d.host.Disconnect(p, link.CodeProtocolViolation)
}
