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
	driver   Driver
	patience time.Duration // time after which calls on a stuck member fail
	entries  int           // limit on the number of entries in the other members' logs
	changed  func(*Stuck)  // called when the member is stuck, and with nil when it recovers

	moved time.Duration // time of the last progress, or when there was last nothing to wait for
	done  int64         // bytes received by the current fetch
	stuck *Stuck        // nil unless the member is stuck

	state  uint64 // raft index of the latest fetch; zero if that fetch failed
	outrun int    // number of consecutive fetches that a newer snapshot superseded
}

// Limits of a [CatchUp].
const (
	// stuckTimeout is how long a member with a leader may go without progress or a reported failure before it counts as
	// stuck. It is longer than the timeout of a fetch.
	stuckAfter = 45 * time.Second

	// maxSuperseded is the number of consecutive superseded fetches at which the member counts as stuck. A single
	// superseded fetch is normal, because the member may have been offline in between.
	outrunMost = 2
)

// NewCatchUp returns the CatchUp for a member that has just joined. Its methods call changed synchronously.
func NewCatchUp(d Driver, patience time.Duration, entries int, changed func(*Stuck)) CatchUp {
	return CatchUp{driver: d, patience: patience, entries: entries, changed: changed}
}

// Woke records that the group was idle until now, so there was nothing to wait for.
func (c *CatchUp) Rested(now time.Duration) { c.moved = now }

// Advanced records that the member has new log entries.
func (c *CatchUp) Advanced() {
	c.moved = c.driver.Now()
	if c.stuck != nil && c.outrun < outrunMost {
		c.set(nil)
	}
}

// FetchStarted records the start of a fetch of the snapshot at the given raft index.
func (c *CatchUp) FetchBegins(index uint64) {
	c.moved, c.done = c.driver.Now(), 0
	switch old := c.stuck; {
	case old == nil:
	case old.Own == nil:
		c.set(nil)
	case len(old.Peers) > 0:
		s := *old
		s.Peers = nil
		c.set(&s)
	}
	c.checkOutrun(index)
}

// checkSuperseded detects fetches that are slower than log compaction. In that case, the entries after a snapshot are
// gone by the time it is fetched, so a newer snapshot is needed. That can repeat forever.
func (c *CatchUp) checkOutrun(index uint64) {
	before := c.state
	c.state = index
	if before == 0 || index <= before {
		return
	}
	if c.outrun++; c.outrun < outrunMost {
		return
	}
	option := "MaxBytes"
	if index-before > uint64(c.entries) {
		option = "MaxEntries"
	}
	c.FetchFailed(fmt.Errorf("groups: the other members compacted their logs before this member had fetched the snapshot, %d times in a row: "+
		"raise %s in the Retention of all members", c.outrun, option), index)
	c.state = index
}

// FetchFailed records that the fetch of the snapshot at the given raft index failed.
func (c *CatchUp) FetchFailed(err error, index uint64) {
	s := c.next()
	s.Own, s.upTo = err, index
	c.state = 0
	c.set(&s)
}

// cloneStuck returns a copy of the current Stuck, or a new Stuck, for the caller to modify.
func (c *CatchUp) next() Stuck {
	if c.stuck != nil {
		return *c.stuck
	}
	return Stuck{Since: c.driver.Now(), driver: c.driver}
}

// PeerFailed records that a peer cannot write a snapshot. It has no effect unless this member is waiting for a
// snapshot. For applying, see Tick.
func (c *CatchUp) Complained(peer id.PeerID, text string, st *core.Status, applying func() bool) {
	waits := !st.Online && st.Role != core.RoleUnjoined && st.Role != core.RoleLeader && !st.Leader.IsZero() && st.Fetch == nil && !applying()
	if c.stuck == nil && !waits {
		return
	}
	s := c.next()
	said := Complaint{peer, printable(text)}
	if i := slices.IndexFunc(s.Peers, func(x Complaint) bool { return x.Peer == peer }); i < 0 {
		s.Peers = append(slices.Clip(s.Peers), said)
	} else if s.Peers[i] != said {
		s.Peers = slices.Clone(s.Peers)
		s.Peers[i] = said
	} else {
		return
	}
	c.set(&s)
}

// PeerDown discards the failure that a peer reported.
func (c *CatchUp) PeerDown(peer id.PeerID) {
	of := func(x Complaint) bool { return x.Peer == peer }
	if c.stuck == nil || !slices.ContainsFunc(c.stuck.Peers, of) {
		return
	}
	s := *c.stuck
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), of)
	if len(s.Peers) == 0 && s.Own == nil {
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
func (c *CatchUp) Tick(now time.Duration, st *core.Status, applying func() bool) (late error) {
	if st.Fetch != nil && st.Fetch.Done != c.done {
		c.moved, c.done = now, st.Fetch.Done
		c.fetchProgressed()
	}
	if st.Online && st.Fetch == nil {
		c.state, c.outrun = 0, 0
	}
	if st.Online || st.Leader.IsZero() || st.Role == core.RoleLeader || c.moved == 0 {
		c.moved = now
	}
	if s := c.stuck; s != nil && st.Online && (s.Own == nil || st.RaftIndex >= s.upTo) {
		c.set(nil) // the log has delivered the entries in the meantime
	}
	if hung := st.DiskStalled; c.stuck == nil && hung != 0 && now-hung >= c.patience {
		s := c.next()
		s.Since, s.disk = hung, true
		c.set(&s)
	}
	if c.stuck == nil {
		if now-c.moved < max(stuckAfter, c.patience) || applying() {
			return nil
		}
		s := c.next()
		s.Since = c.moved
		c.set(&s)
	}
	if now-c.stuck.Since < c.patience {
		return nil
	}
	return c.stuck.Err()
}

// fetchProgressed records that the current fetch has received more data.
func (c *CatchUp) fetchProgressed() {
	if c.stuck == nil {
		return
	}
	if _, is := errors.AsType[*Unserved](c.stuck.Own); is && len(c.stuck.Peers) == 0 {
		c.set(nil)
	}
}

func (c *CatchUp) set(s *Stuck) {
	c.stuck = s
	c.changed(s)
}
