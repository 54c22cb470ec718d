package transport

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Incarnation orders the runs of a node with the same identity: a higher incarnation supersedes a lower incarnation. It
// starts as the wall clock time in milliseconds since the Unix epoch, and is raised above any earlier incarnation that
// a peer or the [IncarnationStore] remembers. A wrong clock is therefore harmless.
type Incarnation int64

// maxIncarnation is the highest incarnation that peers can make a node exceed. It prevents an overflow.
const maxIncarnation Incarnation = 1 << 49

// SilentForever is the silence reported for an incarnation that is known to have exited. It is longer than the uptime
// of any other incarnation.
const SilentForever = 100 * 365 * 24 * time.Hour

// Rate limit for raises that peers cause. Correct peers cause one raise for each earlier incarnation that was higher.
const (
	raiseBurst    = 8
	raiseInterval = 10 * time.Second
)

// ErrInvalidIncarnation reports that an [IncarnationStore] was read, but that its content is not an incarnation.
var ErrInvalidIncarnation = errors.New("invalid incarnation")

// IncarnationStore persists the last incarnation of a node across restarts.
type IncarnationStore interface {
	Load() (Incarnation, error) // returns zero if no incarnation is stored
	Save(Incarnation) error
}

// IncarnationCounter holds the incarnation of a running host. All methods are safe for concurrent use.
type IncarnationCounter struct {
	startedAt time.Time // start of this run, with a monotonic clock reading
	store     IncarnationStore
	log       *slog.Logger

	// mu guards the following fields.
	mu      sync.Mutex
	current Incarnation
	limiter *rate.Limiter
}

// NewIncarnationCounter returns a counter that starts above the last incarnation in the configured store. If the store
// cannot be read, the counter never overwrites it, because it may hold a higher incarnation.
func NewIncarnationCounter(cfg *Config, log *slog.Logger) *IncarnationCounter {
	clock := cfg.Clock
	if clock == nil {
		clock = time.Now
	}
	l := &IncarnationCounter{
		startedAt: time.Now(),
		store:     cfg.IncarnationStore,
		log:       log,
		current:   min(max(Incarnation(clock().UnixMilli()), 1), maxIncarnation),
		limiter:   rate.NewLimiter(rate.Every(raiseInterval), raiseBurst),
	}
	if l.store != nil {
		last, err := l.store.Load()
		if err != nil {
			log.Warn("failed to read the last incarnation; relying on peers to report it", "err", err)
			if !errors.Is(err, ErrInvalidIncarnation) {
				l.store = nil
			}
		}
		l.current = max(l.current, last+1)
		l.warnIfUnsaved(l.save())
	}
	return l
}

// Incarnation returns the current incarnation.
func (c *IncarnationCounter) Incarnation() Incarnation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current
}

// Exceed handles a peer's report of another incarnation of this identity, which has been silent for the given time. If
// that incarnation is higher and was last heard from before this run started, Exceed raises the current incarnation
// above it and returns raised.
//
// If it was heard from later, another node is running with the same key. Exceed then returns duplicate and keeps the
// current incarnation, so two live nodes never outbid each other. The result is the same if known exceeds
// maxIncarnation or the rate limit is reached.
func (c *IncarnationCounter) Exceed(known Incarnation, silence time.Duration) (raised, duplicate bool) {
	c.mu.Lock()
	before := c.current
	switch {
	case known <= c.current:
		c.mu.Unlock()
		return false, false
	case silence < time.Since(c.startedAt), known > maxIncarnation, !c.limiter.Allow():
		c.mu.Unlock()
		return false, true
	}
	c.current = known + 1
	err := c.save()
	c.mu.Unlock() // a log handler may use the network
	c.log.Info("incarnation raised: a peer remembers a higher incarnation of this node; the clock of this host may have been wrong",
		"from", before, "to", known+1)
	c.warnIfUnsaved(err)
	return true, false
}

func (c *IncarnationCounter) save() error {
	if c.store == nil {
		return nil
	}
	return c.store.Save(c.current)
}

func (c *IncarnationCounter) warnIfUnsaved(err error) {
	if err != nil {
		c.log.Warn("failed to save the incarnation; after a restart the node relies on peers to report it", "err", err)
	}
}
