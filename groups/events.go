package groups

import (
	"context"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Event describes a change in a group, as observed by this member.
type Event struct {
	Kind   EventKind
	At     time.Time
	Peer   PeerID // the peer that the event concerns; zero if none
	Reason string // human-readable detail; may be empty
	Missed int    // for Lagged, the number of dropped events

	// From and Into are the short names of two histories, as in [Status], and Commands is the number of affected
	// commands. They are set for Merged, Diverged and Forked.
	From, Into string
	Commands   int

	Lost  []PeerID // for QuorumLost and Forked, the missing voters
	Lossy bool     // for Forked, whether acknowledged commands may be missing

	names *names.Table
}

// EventKind identifies the type of an [Event].
type EventKind uint8

// Event kinds. The comments refer to the fields of [Event].
const (
	// LeaderChanged reports that Peer is the leader. Peer is zero if no leader is known.
	LeaderChanged EventKind = iota + 1
	// WentOnline reports that this member accepts commands.
	WentOnline
	// WentOffline reports that this member has stopped accepting commands, for the given Reason.
	WentOffline
	// MemberJoined reports that Peer has become a member.
	MemberJoined
	// MemberLeft reports that Peer has left or was removed.
	MemberLeft
	// MemberPromoted reports that Peer has become a voter.
	MemberPromoted
	// MemberDemoted reports that Peer has lost its vote.
	MemberDemoted
	// BondUp reports that a [Bond] to Peer was established.
	BondUp
	// BondDown reports that the bond to Peer was closed, for the given Reason.
	BondDown
	// PeerRefused reports that a bond to Peer was rejected, for the given Reason.
	PeerRefused
	// StateReset reports that this member restarts with an empty state machine, because it was removed or its history
	// lost a merge.
	StateReset
	// StateFetched reports that a snapshot was fetched from other members and will replace the local state. Reason
	// gives its size.
	StateFetched
	// FetchFailed reports that fetching a snapshot failed, for the given Reason. The fetch is retried.
	FetchFailed
	// StateDiverged reports that this member's state differs from the majority, that no state has a majority, or that
	// this member's snapshot is not canonical or differs from the leader's. Reason says which; see [Group.Verify].
	StateDiverged
	// GroupEnded reports that the group has stopped on this node, for the given Reason.
	GroupEnded
	// Lagged reports that the consumer was too slow, and that Missed events were dropped.
	Lagged

	// Merged reports that history From, with Commands commands, was merged into history Into.
	Merged
	// Diverged reports that Commands commands of history From were not applied unchanged in history Into; see
	// [Group.Divergences].
	Diverged
	// Forked reports that this member continues in history Into, because history From lost its quorum with the voters
	// in Lost. Reason explains how the loss was established.
	Forked
	// QuorumLost reports that the group has no quorum, because the voters in Lost are missing. Reason has details.
	QuorumLost
	// QuorumRegained reports that the group has a quorum again.
	QuorumRegained
)

// String returns the name of the kind, such as "leader changed".
func (k EventKind) String() string { return host.EventKind(k).String() }

func eventOf(table *names.Table, e host.Event) Event {
	return Event{
		names: table,
		Kind:  EventKind(e.Kind), At: e.At, Peer: e.Peer, Reason: e.Reason, Missed: e.Missed,
		From: e.From, Into: e.Into, Commands: e.Commands, Lost: e.Lost, Lossy: e.Lossy,
	}
}

// Events subscribes to the events that occur after the call. The sequence stops when ctx is done, the handle is closed
// or the group stops; events that occurred before then are still delivered. Breaking out of a loop loses no events: the
// next loop over the same sequence continues with the next event. Only one loop may run at a time.
//
// A subscription never slows down the group. If it falls more than 256 events behind, the oldest events are dropped and
// replaced by a [Lagged] event.
func (g *handle) Events(ctx context.Context) iter.Seq[Event] {
	events := g.host.Events.Subscribe(ctx, g.done) // subscribe before the caller starts to iterate
	return func(yield func(Event) bool) {
		for e := range events {
			if !yield(eventOf(g.host.Names(), e)) {
				return
			}
		}
	}
}
