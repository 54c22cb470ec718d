package groups

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/status"
)

// Role, Preference, Descent and EventKind are defined types, not aliases of the internal types, because programs can
// neither import internal packages nor read their documentation. Their values equal the values of the internal types,
// which TestConstantsMatchInternalValues checks.

// Role is the role of a member in the consensus protocol.
type Role uint8

const (
	// Joining members are searching for the group or bootstrapping it.
	Joining Role = iota
	// Learner members replicate the state without a vote. They are observers, spares or future voters.
	Learner
	// Follower members vote and replicate the leader's log.
	Follower
	// Candidate members are requesting votes in a leader election.
	Candidate
	// Leader is the member that orders commands.
	Leader
)

// String returns the name of the role.
func (r Role) String() string { return core.Role(r).String() }

// Member describes one member in the committed membership of the group.
type Member struct {
	// Peer is the id of the member's node.
	Peer PeerID
	// Preference is the preference that the member has requested.
	Preference Preference
	// Voter is true if the member votes.
	Voter bool
	// Leader is true if the member is the current leader.
	Leader bool
	// Durable is true if the member keeps its log on disk; see [WithStorage].
	Durable bool
	// Reachable is true if the local member can reach this member. It is always true for the local member.
	Reachable bool
	// LastSeen is the time of the local member's last contact with this member, or zero if there was none.
	LastSeen time.Time
	// Lost is true if the member is on disk and has been unreachable from the local member for [Consensus.RemoveDurableAfter].
	// One of three voters stays a member in that state until it returns, is replaced or is removed on request, or until
	// another voter gives up its vote.
	Lost bool
	// Stalled is the time since which the member has been connected but its disk has confirmed no writes. It is zero if
	// the disk works.
	Stalled time.Time
	// Outdated is true if the member prevents the switch to [Status.NextType], because its program does not support
	// that type or because it is unreachable.
	Outdated bool
	// Zone is the zone of the member's node; see mosaik.WithZone. It is empty if the node has none, or has not been
	// connected since the local member started.
	Zone string

	names *names.Table
}

// Bond is a connection to another member on which both sides have proven that they know the group key.
type Bond struct {
	Peer  PeerID
	Since time.Time
	RTT   time.Duration // round-trip time; zero if unknown
}

// Refusal describes a peer with which a bond was rejected, and the reason.
type Refusal struct {
	Peer   PeerID
	Reason string
	Since  time.Time
	Retry  time.Time // time of the next attempt, unless the peer connects or its peer entry changes first
}

// Status is a member's view of itself and its group at one point in time. mosaik.Network.Status returns a form that can
// be encoded as JSON.
type Status struct {
	// Group is the id of the group.
	Group id.ID
	// Name is the display name of the group; see [WithName].
	Name string
	// Self is the id of this node.
	Self PeerID
	// Role is this member's role.
	Role Role
	// Term is this member's current Raft term.
	Term uint64
	// Leader is the current leader, or zero if it is unknown.
	Leader PeerID
	// Online is true if this member accepts commands.
	Online bool
	// Replaced is true if a successor group has taken over the state, and this group rejects commands; see
	// [Predecessor].
	Replaced bool
	// Ready is true if a rolling restart may continue with the next node. The member is then online, or waits for
	// running nodes to get the same program. A member that is online but not ready has the reason in Note, except in
	// the first second for which a new member waits for its vote. See docs/internals/membership.md.
	Ready bool
	// Lagging is true if the member is online but stays seconds behind the other voters, so that it is not ready. Its
	// commands and queries still work, but are slow or stale. Note has the cause.
	Lagging bool
	// Reason explains why the member is offline. It is empty if Online is true.
	Reason string
	// Since is when this member last went online or offline.
	Since time.Time
	// Committed is the index of the last command that this member has applied.
	Committed Index
	// History is the short name of this member's history. It is empty until the member has joined a history.
	History string
	// Lineage lists the ancestors of the history, newest first.
	Lineage []Ancestor
	// Conflicts lists the short names of connected histories that merge only on request, because both they and this history
	// have writes; see [Group.Merge].
	Conflicts []string
	// Note describes other activity or problems, such as a merge in progress. It is usually empty.
	Note string
	// Type is the command type that the group accepts, in the format of [codec.Description]. It is empty if there is no
	// history yet, or if the codec does not describe types.
	Type string
	// NextType is the command type of the newest program among the members, as long as the group does not accept all
	// commands of that type. Otherwise it is empty.
	NextType string
	// Missing lists the unavailable voters during quorum loss. It is empty while there is a quorum.
	Missing []Missing
	// Policy holds the settings that all members share.
	Policy Policy
	// Voters is the number of voters.
	Voters int
	// Members lists all members, sorted by peer id.
	Members []Member
	// Bonds lists the established bonds, sorted by peer id.
	Bonds []Bond
	// Refused lists the peers with which a bond was rejected.
	Refused []Refusal
	// Failed is the reason why the group has stopped on this node, or nil while it runs.
	Failed error

	// Fetched and FetchTotal are the received and the total size in bytes of the snapshot that is being fetched.
	// FetchTotal is zero if no fetch is in progress or the size is not known yet.
	Fetched, FetchTotal int64

	LogEntries int   // number of entries in this member's log; up to one second old
	LogBytes   int64 // total size of those entries
	LogCut     bool  // whether the log was compacted, so that lagging members need a snapshot

	role  string // role as displayed, such as "spare"
	names *names.Table
}

// Ancestor is a history from which the current history descends.
type Ancestor struct {
	History  string // short name of the history
	Commands Index  // number of commands when it was abandoned or merged
	How      Descent
	Lossy    bool // whether acknowledged commands may be missing; for a merge, see [Group.Divergences]
}

// Descent describes how an [Ancestor] is related to the current history.
type Descent uint8

const (
	// MergedInto marks a history that lost a merge with the current history.
	MergedInto Descent = iota
	// ForkedByProof marks a history that was abandoned because a quorum was proven never to return.
	ForkedByProof
	// ForkedByOrder marks a history that was abandoned because of [Group.Recover] or [RecoverStore].
	ForkedByOrder
	// ForkedForAvailability marks a history that was abandoned because of [AvailabilityFirst].
	ForkedForAvailability
	// BegunFrom marks the saved state from which the first history was bootstrapped; see [StartFrom].
	BegunFrom
)

// String describes the descent.
func (d Descent) String() string { return host.Descent(d).String() }

func lineage(absorbed []genesis.Absorption, ancestry *wire.Ancestry) (out []Ancestor) {
	for a, how := range host.Lineage(absorbed, ancestry) {
		out = append(out, Ancestor{History: a.History, Commands: Index(a.Commands), How: Descent(how), Lossy: a.Lossy})
	}
	return out
}

// ID, Leader, IsLeader, Committed, Members and Bonds return parts of the Status at a lower cost.

// Leader returns the current leader, and whether a leader is known.
func (g *handle) Leader() (PeerID, bool) {
	l := g.host.State().Leader
	return l, !l.IsZero()
}

// IsLeader reports whether this member is the leader.
func (g *handle) IsLeader() bool { return isLeader(g.host.State()) }

// Committed returns the index of the last command that this member has applied.
func (g *handle) Committed() Index { return Index(g.host.Progress.Applied()) }

// Members returns all members, including this one, sorted by peer id. It is empty until this member has joined.
func (g *handle) Members() []Member {
	s := g.host.State()
	return members(g.host, s, g.host.Types.Next(s))
}

// Bonds returns the established bonds, sorted by peer id.
func (g *handle) Bonds() []Bond { return wantBonds(g.host, g.host.State()) }

// Status returns this member's view of the group. It also works after the group is closed.
func (g *handle) Status() Status {
	s := g.host.State()
	next := g.host.Types.Next(s)
	st := Status{
		role:      g.host.RoleName(s),
		names:     g.host.Names(),
		Group:     g.host.ID(),
		Name:      g.host.Name(),
		Self:      g.self,
		Role:      Role(s.Role),
		Term:      s.Term,
		Leader:    s.Leader,
		Online:    s.Online,
		Replaced:  s.Fenced,
		Ready:     g.host.Ready(s),
		Lagging:   s.Lag != core.NotLagging,
		Reason:    g.host.OfflineReason(s),
		Since:     g.host.Time(s.Since),
		Committed: g.Committed(),
		Policy:    policyOf(&s.Policy),
		Voters:    s.Voters,
		Members:   members(g.host, s, next),
		Bonds:     wantBonds(g.host, s),
		Failed:    s.Err,
		History:   host.HistoryName(s.HistoryID),
		Lineage:   lineage(s.Absorbed, &s.Ancestry),
		Conflicts: s.ConflictNames(),
		Note:      g.host.Note(s),
		Type:      s.Policy.Types.Last(),
		NextType:  next,
		Missing:   missing(g.host, s.Missing),
	}
	if s.Fetch != nil {
		st.Fetched, st.FetchTotal = s.Fetch.Done, s.Fetch.Total
	}
	st.LogEntries, st.LogBytes = int(s.LogLast+1-s.LogFirst), s.LogBytes
	st.LogCut = s.LogCompacted
	for _, r := range g.host.Rejections() {
		st.Refused = append(st.Refused, Refusal{Peer: r.Peer, Reason: r.String(), Since: r.Since, Retry: r.NextAttempt})
	}
	return st
}

func members(g *host.Group, s *host.State, next string) []Member {
	out := make([]Member, 0, len(s.Members))
	for _, m := range s.Members {
		out = append(out, Member{
			names:      g.Names(),
			Peer:       m.Peer,
			Preference: Preference(m.Preference),
			Voter:      m.Voter,
			Leader:     m.Peer == s.Leader,
			Durable:    m.Durable,
			Zone:       m.Zone,
			Reachable:  m.Reachable,
			Lost:       g.Lost(s, &m),
			LastSeen:   g.Time(m.LastSeen),
			Stalled:    g.Time(m.Stalled),
			Outdated:   g.Types.Blocker(s, m.Peer, next) != "",
		})
	}
	return out
}

func wantBonds(g *host.Group, s *host.State) []Bond {
	out := make([]Bond, 0, len(s.Bonds))
	for _, b := range s.Bonds {
		rtt, _ := g.RTT(b.Peer)
		out = append(out, Bond{Peer: b.Peer, Since: b.Since, RTT: rtt})
	}
	return out
}

// String returns a one-line description of the member.
func (m Member) String() string {
	var b strings.Builder
	switch {
	case m.Voter:
		b.WriteString("voter " + m.names.Describe(m.Peer))
	case m.Preference == Observer:
		b.WriteString("observer " + m.names.Describe(m.Peer))
	default:
		b.WriteString("member " + m.names.Describe(m.Peer) + " without a vote")
	}
	if m.Zone != "" {
		b.WriteString(" in zone " + m.Zone)
	}
	switch {
	case !m.Reachable:
		b.WriteString(" is not reachable")
		if !m.LastSeen.IsZero() {
			fmt.Fprintf(&b, ", last seen %s ago", humanize.Duration(time.Since(m.LastSeen)))
		}
	case m.Leader:
		b.WriteString(" leads")
	case !m.Stalled.IsZero():
		fmt.Fprintf(&b, " is connected, and its disk has confirmed no writes for %s", humanize.Duration(time.Since(m.Stalled)))
	}
	return b.String()
}

// maxMembersShown limits the number of members that Status.String lists.
const maxMembersShown = 20

// String returns a multi-line description of the status.
func (s Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "group %s on %s: ", names.Label(s.Name, s.Group.Short()), s.names.Describe(s.Self))
	role, since := cmp.Or(s.role, s.Role.String()), ""
	if !s.Since.IsZero() {
		since = " for " + humanize.Duration(time.Since(s.Since))
	}
	switch {
	case s.Failed != nil:
		fmt.Fprintf(&b, "stopped%s: %v", since, s.Failed)
	case s.Online:
		fmt.Fprintf(&b, "online as %s%s", role, since)
	case s.Replaced:
		fmt.Fprintf(&b, "replaced%s: %s", since, s.Reason)
	default:
		fmt.Fprintf(&b, "offline as %s%s: %s", role, since, s.Reason)
	}
	fmt.Fprintf(&b, "\n  term %d, ", s.Term)
	if s.Leader.IsZero() {
		b.WriteString("no leader known")
	} else {
		fmt.Fprintf(&b, "led by %s", s.names.Describe(s.Leader))
	}
	fmt.Fprintf(&b, ", %s applied, %d of %s vote", humanize.Count(s.Committed, "command"), s.Voters, humanize.Count(len(s.Members), "member"))
	if s.Note != "" {
		fmt.Fprintf(&b, "\n  %s", s.Note)
	}
	for _, a := range s.Lineage {
		fmt.Fprintf(&b, "\n  %v", status.Ancestor{History: a.History, Commands: uint64(a.Commands), How: a.How.String(), Lossy: a.Lossy})
	}
	for i, m := range s.Members {
		if i == maxMembersShown {
			fmt.Fprintf(&b, "\n  and %d more", len(s.Members)-i)
			break
		}
		b.WriteString("\n  " + m.String())
	}
	if s.Online || s.Failed != nil { // otherwise Reason already lists them
		for _, r := range s.Refused {
			fmt.Fprintf(&b, "\n  no bond to %s: %s", s.names.Describe(r.Peer), r.Reason)
		}
	}
	return b.String()
}
