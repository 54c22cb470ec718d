package transfer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// CatchUp detects that a lagging member cannot obtain the group's state.
//
// A member needs a snapshot if the other members have compacted the log entries that it lacks. It is stuck if no other
// member can write the snapshot or its own state machine cannot restore it. The group continues without the member,
// which waits until a state machine is fixed. The member recovers as soon as it can apply anything new.
//
// The group's loop owns the CatchUp.
type CatchUp struct {
	driver      Driver
	callTimeout time.Duration // time after which calls on a stuck member fail
	maxEntries  int           // limit on the number of entries in the other members' logs
	changed     func(*Stuck)  // called when the member is stuck, and with nil when it recovers

	lastProgress time.Duration // time of the last progress, or when there was last nothing to wait for
	fetchedBytes int64         // bytes received by the current fetch
	stuck        *Stuck        // nil unless the member is stuck

	fetchIndex uint64 // raft index of the latest fetch; zero if that fetch failed
	superseded int    // number of consecutive fetches that a newer snapshot superseded
	missing    int64  // bytes of parts that the latest fetch lacked
}

// Limits of a [CatchUp].
const (
	// stuckTimeout is how long a member with a leader may go without progress or a reported failure before it counts as
	// stuck. It is longer than the timeout of a fetch.
	stuckTimeout = 45 * time.Second

	// maxSuperseded is the number of consecutive superseded fetches at which the member counts as stuck. A single
	// superseded fetch is normal, because the member may have been offline in between.
	maxSuperseded = 2
)

// NewCatchUp returns the CatchUp for a member that has just joined. Its methods call changed synchronously.
func NewCatchUp(d Driver, callTimeout time.Duration, maxEntries int, changed func(*Stuck)) CatchUp {
	return CatchUp{driver: d, callTimeout: callTimeout, maxEntries: maxEntries, changed: changed}
}

// Woke records that the group was idle until now, so there was nothing to wait for.
func (c *CatchUp) Woke(now time.Duration) { c.lastProgress = now }

// Receiving records that log entries are in transit from the leader.
func (c *CatchUp) Receiving(now time.Duration) { c.lastProgress = now }

// Queued records that the fetch is waiting for its turn. A fetch that is replaced before it has received anything does
// not count as superseded.
func (c *CatchUp) Queued(now time.Duration) {
	c.lastProgress = now
	if c.fetchedBytes == 0 {
		c.fetchIndex = 0
	}
}

// Advanced records that the member has new log entries.
func (c *CatchUp) Advanced() {
	c.lastProgress = c.driver.Now()
	if c.stuck != nil && c.superseded < maxSuperseded {
		c.set(nil)
	}
}

// FetchStarted records the start of a fetch of the snapshot at the given raft index.
func (c *CatchUp) FetchStarted(index uint64) {
	c.lastProgress, c.fetchedBytes = c.driver.Now(), 0
	switch old := c.stuck; {
	case old == nil:
	case old.FetchErr == nil:
		c.set(nil)
	case len(old.Peers) > 0:
		s := *old
		s.Peers = nil
		c.set(&s)
	}
	c.checkSuperseded(index)
}

// checkSuperseded detects fetches that are slower than log compaction. In that case, the entries after a snapshot are
// gone by the time it is fetched, so a newer snapshot is needed. That can repeat forever.
func (c *CatchUp) checkSuperseded(index uint64) {
	before := c.fetchIndex
	c.fetchIndex = index
	if before == 0 || index <= before {
		return
	}
	c.superseded++
	if c.superseded < maxSuperseded {
		return
	}
	option := "MaxBytes"
	if index-before > uint64(c.maxEntries) {
		option = "MaxEntries"
	}
	c.FetchFailed(fmt.Errorf("groups: the other members compacted their logs before this member had fetched the snapshot, %d times in a row: "+
		"raise %s in the Retention of all members", c.superseded, option), index)
	c.fetchIndex = index
}

// PartsFetched records that a fetch has ended after it obtained parts. missing is the size in bytes of the parts that
// it lacked. Parts are kept, so a superseded fetch is progress as long as each fetch lacks less than the one before.
func (c *CatchUp) PartsFetched(missing int64) {
	if c.missing == 0 || missing < c.missing {
		if c.superseded >= maxSuperseded && c.stuck != nil {
			c.set(nil)
		}
		c.superseded = 0
	}
	c.missing = missing
}

// FetchFailed records that the fetch of the snapshot at the given raft index failed.
func (c *CatchUp) FetchFailed(err error, index uint64) {
	s := c.cloneStuck()
	s.FetchErr, s.fetchIndex = err, index
	c.fetchIndex = 0
	c.set(&s)
}

// cloneStuck returns a copy of the current Stuck, or a new Stuck, for the caller to modify.
func (c *CatchUp) cloneStuck() Stuck {
	if c.stuck != nil {
		return *c.stuck
	}
	return Stuck{Since: c.driver.Now(), driver: c.driver}
}

// PeerFailed records that a peer cannot write a snapshot. It has no effect unless this member is waiting for a
// snapshot. For applying, see Tick.
func (c *CatchUp) PeerFailed(peer id.PeerID, text string, st *core.Status, applying func() bool) {
	waits := !st.Online && st.Role != core.RoleUnjoined && st.Role != core.RoleLeader && !st.Leader.IsZero() && st.Fetch == nil && !applying()
	if c.stuck == nil && !waits {
		return
	}
	s := c.cloneStuck()
	failure := PeerFailure{peer, printable(text)}
	if i := slices.IndexFunc(s.Peers, func(x PeerFailure) bool { return x.Peer == peer }); i < 0 {
		s.Peers = append(slices.Clip(s.Peers), failure)
	} else if s.Peers[i] != failure {
		s.Peers = slices.Clone(s.Peers)
		s.Peers[i] = failure
	} else {
		return
	}
	c.set(&s)
}

// PeerDown discards the failure that a peer reported.
func (c *CatchUp) PeerDown(peer id.PeerID) {
	of := func(x PeerFailure) bool { return x.Peer == peer }
	if c.stuck == nil || !slices.ContainsFunc(c.stuck.Peers, of) {
		return
	}
	s := *c.stuck
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), of)
	if len(s.Peers) == 0 && s.FetchErr == nil {
		c.set(nil)
		return
	}
	c.set(&s)
}

// printable replaces the unprintable characters in a peer's message.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
}

// Tick detects a member that makes no progress although no failure was reported. Once the member has been stuck for the
// call timeout, Tick returns the error with which waiting calls fail. applying reports whether committed entries are
// waiting to be applied.
func (c *CatchUp) Tick(now time.Duration, st *core.Status, applying func() bool) (err error) {
	if st.Fetch != nil && st.Fetch.Done != c.fetchedBytes {
		c.lastProgress, c.fetchedBytes = now, st.Fetch.Done
		c.fetchProgressed()
	}
	if st.Online && st.Fetch == nil {
		c.fetchIndex, c.superseded, c.missing = 0, 0, 0
	}
	if st.Online || st.Leader.IsZero() || st.Role == core.RoleLeader || c.lastProgress == 0 {
		c.lastProgress = now
	}
	if s := c.stuck; s != nil && st.Online && (s.FetchErr == nil || st.RaftIndex >= s.fetchIndex) {
		c.set(nil) // the log has delivered the entries in the meantime
	}
	if hung := st.DiskStalled; c.stuck == nil && hung != 0 && now-hung >= c.callTimeout {
		s := c.cloneStuck()
		s.Since, s.disk = hung, true
		c.set(&s)
	}
	if c.stuck == nil {
		if now-c.lastProgress < max(stuckTimeout, c.callTimeout) || applying() {
			return nil
		}
		s := c.cloneStuck()
		s.Since = c.lastProgress
		c.set(&s)
	}
	if now-c.stuck.Since < c.callTimeout {
		return nil
	}
	return c.stuck.Err()
}

// fetchProgressed records that the current fetch has received more data.
func (c *CatchUp) fetchProgressed() {
	if c.stuck == nil {
		return
	}
	if _, ok := errors.AsType[*UnservedError](c.stuck.FetchErr); ok && len(c.stuck.Peers) == 0 {
		c.set(nil)
	}
}

func (c *CatchUp) set(s *Stuck) {
	c.stuck = s
	c.changed(s)
}
