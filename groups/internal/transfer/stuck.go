package transfer

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// ErrStuck is the error of calls and strong queries on a stuck member; see [CatchUp].
var ErrStuck = errors.New("groups: this member cannot get the state of the group")

// Stuck describes why a member cannot obtain the group's state. It is immutable.
type Stuck struct {
	Since    time.Duration // time of the first failure since the last progress, or of that progress
	FetchErr error         // error of the latest fetch; nil if none has failed
	Peers    []PeerFailure // members that cannot write a snapshot, in the order of their reports

	disk       bool   // this member's disk has stalled
	fetchIndex uint64 // raft index of the snapshot in the latest fetch

	driver Driver
}

// PeerFailure is a member's report that it cannot write a snapshot.
type PeerFailure struct {
	Peer id.PeerID
	Text string
}

// maxListedFailures limits the number of peer failures in one message.
const maxListedFailures = 3

// String returns the reason and how long it has lasted.
func (s *Stuck) String() string { return s.Describe("") }

// Describe is like String but omits the facts that already appear in preceding, the message shown before it.
func (s *Stuck) Describe(preceding string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "no progress for %s", humanize.Duration(s.driver.Now()-s.Since))
	if s.disk && preceding == "" {
		b.WriteString("; its disk is stalled")
	}
	if s.FetchErr != nil && !strings.Contains(preceding, s.FetchErr.Error()) {
		fmt.Fprintf(&b, "; the last fetch failed: %s", strings.TrimPrefix(s.FetchErr.Error(), "groups: "))
	}
	for i, c := range s.Peers {
		if i == maxListedFailures {
			fmt.Fprintf(&b, "; and %d more members cannot either", len(s.Peers)-i)
			break
		}
		fmt.Fprintf(&b, "; %s cannot write a snapshot: %s", s.driver.Describe(c.Peer), c.Text)
	}
	return b.String()
}

// Err returns the error of calls on the member. It wraps [ErrStuck].
func (s *Stuck) Err() error { return &stuckError{s.String(), s.FetchErr} }

type stuckError struct {
	text  string
	cause error // nil if other members are the cause
}

func (e *stuckError) Error() string { return ErrStuck.Error() + ": " + e.text }

func (e *stuckError) Unwrap() []error {
	if e.cause == nil {
		return []error{ErrStuck}
	}
	return []error{ErrStuck, e.cause}
}
