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

// CatchUp detects that a member which lacks state does not get it.
//
// A member needs the group's state if the others have removed the log entries that it lacks. It is stuck if
// no other member can write that state, or its own machine cannot read it. The group continues without it,
// and the member waits until a machine is fixed. It is no longer stuck once it can apply anything new.
//
// The group loop owns a CatchUp.
type CatchUp struct {
	driver   Driver
	patience time.Duration // after which calls on a stuck member fail
	entries  int           // maximum number of entries that the others keep in their logs
	changed  func(*Stuck)  // reports that the member is stuck, or with nil that it is not

	moved time.Duration // clock reading at the latest progress, or when there was nothing to wait for
	done  int64         // received bytes of the current fetch
	stuck *Stuck        // nil while the member is not

	state  uint64 // raft index of the state that was last begun to be fetched; zero if the fetch failed
	outrun int    // number of fetches in a row that were given up for a newer state
}

// Limits of a [CatchUp].
const (
	// stuckAfter is how long a member that has a leader may be without progress or a reported failure until
	// it counts as stuck. It is longer than a fetch waits for its sources.
	stuckAfter = 45 * time.Second

	// outrunMost is how many fetches in a row may end with an outdated state until the member counts as
	// stuck. One is normal: the member may have been offline in between.
	outrunMost = 2
)

// NewCatchUp returns the CatchUp of a member that has just joined. It calls changed from its methods.
func NewCatchUp(d Driver, patience time.Duration, entries int, changed func(*Stuck)) CatchUp {
	return CatchUp{driver: d, patience: patience, entries: entries, changed: changed}
}

// Rested records that the group was idle until now, so there was nothing to wait for.
func (c *CatchUp) Rested(now time.Duration) { c.moved = now }

// Advanced records that the member has new log entries.
func (c *CatchUp) Advanced() {
	c.moved = c.driver.Now()
	if c.stuck != nil && c.outrun < outrunMost {
		c.set(nil)
	}
}

// FetchBegins records that a fetch of the state at a raft index begins, which another member has written.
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

// checkOutrun detects fetches that are slower than the log: a state was fetched, but the others had already
// removed the entries that follow it, so a newer state is needed. That can repeat forever.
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
	c.FetchFailed(fmt.Errorf("groups: the others cut their logs before this member has the state that comes before, %d times in a row: "+
		"raise %s in the Retention of all members", c.outrun, option), index)
	c.state = index
}

// FetchFailed records that a fetch of the state at a raft index failed.
func (c *CatchUp) FetchFailed(err error, index uint64) {
	s := c.next()
	s.Own, s.upTo = err, index
	c.state = 0
	c.set(&s)
}

// next returns a copy of the current Stuck, or a new one, for the caller to modify.
func (c *CatchUp) next() Stuck {
	if c.stuck != nil {
		return *c.stuck
	}
	return Stuck{Since: c.driver.Now(), driver: c.driver}
}

// Complained records that a peer cannot write its state. Only a member that waits for a state needs that.
// applying is as for Tick.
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

// PeerDown forgets the report of a peer.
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

// printable replaces characters of a peer's text that must not be shown.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
}

// Tick detects a member without progress and without a reported failure. If the member has been stuck for the
// patience of the group, it returns the error with which waiting calls fail. applying reports whether
// committed entries wait to be applied.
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
		c.set(nil) // the log has the entries after all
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

// fetchProgressed records that the current fetch has received more.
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
