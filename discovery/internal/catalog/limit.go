package catalog

import "github.com/mosaik-go/mosaik/discovery/internal/wire"

// FullCost is the [Cost] of an ordinary change, which takes one token of the rate limit.
const FullCost = 20

// maxFastTags is the number of tags that a change may add or remove at a reduced cost.
const maxFastTags = 16

// Cost returns how much the change from one entry to the next counts toward the rate limit, from 1 to FullCost. before
// may be nil. A new group cannot start until its members have announced it, and programs route by tags. A change that adds
// groups or changes a few tags therefore costs only in proportion to the size of the entry. The limit on the bytes per second
// is the same for all changes.
func Cost(before, after *wire.Signed) int {
	bySize := min(1+FullCost*len(after.Body)/wire.MaxEntryBytes, FullCost)
	switch {
	case before == nil:
		return FullCost
	case len(after.Groups) > len(before.Groups):
		return bySize + bySize%2 // peers charge whole tenths of a token, and hold back a sender that pays less
	case fewTagsDiffer(before.Tags, after.Tags):
		return bySize
	}
	return FullCost
}

// fewTagsDiffer reports whether between 1 and maxFastTags tags are in only one of two lists.
func fewTagsDiffer(a, b []wire.Named) bool {
	n := 2*len(wire.MergeNamed(a, b)) - len(a) - len(b)
	return n > 0 && n <= maxFastTags
}

// bucket is a token bucket that rate-limits the changes to one peer's entry. Times are in milliseconds.
type bucket struct {
	tokens     float64
	refilledAt int64
}

func newBucket(burst int, now int64) bucket { return bucket{float64(burst), now} }

func (b *bucket) take(cost, burst int, refill, now int64) bool {
	if now > b.refilledAt {
		b.tokens = min(float64(burst), b.tokens+float64(now-b.refilledAt)/float64(refill))
		b.refilledAt = now
	}
	tokens := float64(cost) / FullCost
	if b.tokens < tokens {
		return false
	}
	b.tokens -= tokens
	return true
}

// nextToken returns the time at which the next token is available.
func (b *bucket) nextToken(refill int64) int64 {
	return b.refilledAt + int64((1-b.tokens)*float64(refill)) + 1
}

// hold defers a rate-limited update. Only the newest version is kept, so intermediate versions are never applied or
// forwarded.
func (c *Core) hold(o *peerState, u wire.Update, now int64) {
	if o.held == nil && len(c.held) >= maxHeld {
		return
	}
	if o.held == nil || compare(u.Entry, o.held.Entry) > 0 {
		o.held = &heldUpdate{u, now}
		c.held[u.Peer()] = o
	}
}

// Release applies the held updates that the rate limit now permits.
func (c *Core) Release(now int64) []Outcome {
	var out []Outcome
	for p, o := range c.held {
		if o.tokens.nextToken(c.cfg.Refill) > now {
			continue
		}
		u := o.held.Update
		u.Age += now - o.held.since
		o.held = nil
		delete(c.held, p)
		out = append(out, c.Apply(u, now))
	}
	return out
}

// NextDeadline returns the earliest time at which Release or Expire has work to do.
func (c *Core) NextDeadline() int64 {
	next := c.expiry
	for _, o := range c.held {
		next = min(next, o.tokens.nextToken(c.cfg.Refill))
	}
	return next
}
