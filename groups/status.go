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
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/status"
)

// Role, Preference, Descent and EventKind are types of this package, not aliases of those of the engine and the driver:
// they were released as groups.Role and so on, and a program can neither import nor look up an internal type. Each has the
// values of the type inside that it is converted from, which TestConstants checks.

// Role is what a member does in the consensus protocol.
type Role uint8

const (
	// Joining members look for the group, or found it.
	Joining Role = iota
	// Learner members hold the state without a vote: observers, and voters to be.
	Learner
	// Follower members vote and follow a leader, if there is one.
	Follower
	// Candidate members ask to be elected.
	Candidate
	// Leader is the one member that orders commands.
	Leader
)

// String returns the name of the role.
func (r Role) String() string { return core.Role(r).String() }

// Member is one member of the group, as agreed on by the group.
type Member struct {
	Peer       PeerID
	Preference Preference
	Voter      bool
	Leader     bool
	Durable    bool      // keeps its log on disk, see [WithStorage]
	Reachable  bool      // as this member sees it; true for itself
	LastSeen   time.Time // by this member, zero if never
	Stalled    time.Time // since when its disk has confirmed no writes though the member is connected; zero if it does
	Outdated   bool      // it keeps the group from taking commands of Status.NextType: its program does not know them, or it is away

	names *names.Table
}

// Bond is a proven connection of this member to another.
type Bond struct {
	Peer  PeerID
	Since time.Time
	RTT   time.Duration // zero while unknown
}

// Refusal says which peer of the group this member has no bond with, and why.
type Refusal struct {
	Peer   PeerID
	Reason string
	Since  time.Time
	Retry  time.Time // not tried again before, unless the peer tries or its entry changes
}

// Status is what a member knows about itself and its group at one moment. For a JSON form take mosaik.Network.Status.
type Status struct {
	Group     id.ID
	Name      string // of the group, see [WithName]
	Self      PeerID
	Role      Role
	Term      uint64
	Leader    PeerID // zero while unknown
	Online    bool   // the group takes commands here
	Replaced  bool   // another group has taken over the state, see [Predecessor]: this one takes no commands any more
	Ready     bool   // a roll-out may continue with the next node: Online, or waiting for more nodes with this program, see [Predecessor]
	Reason    string // why it is not Online; empty when it is
	Since     time.Time
	Committed Index      // applied here
	History   string     // short name of the history that this member is part of, empty before there is one
	Lineage   []Ancestor // how that history came about, the latest first
	Conflicts []string   // short names of connected histories that were bootstrapped separately and do not merge, see [Group.Merge]
	Note      string     // what else is in progress or wrong, such as a merge; empty most of the time
	Type      string     // of the commands that the group takes, as [codec.Description] has it; empty while there is no history, and if the codec has none
	NextType  string     // of the newest program that a member runs, while the group does not take all of its commands; empty otherwise
	Missing   []Missing  // voters without which there is no majority; empty while there is one
	Policy    Policy     // settings that the members have in common
	Voters    int
	Members   []Member
	Bonds     []Bond
	Refused   []Refusal
	Failed    error // why the group is over on this node, nil while it is not

	// Fetched and FetchTotal are the bytes of state that were fetched from other members, and all of them, while that
	// continues; FetchTotal is zero otherwise, and while it is not known.
	Fetched, FetchTotal int64

	LogEntries int   // in this member's log, a second ago at most
	LogBytes   int64 // of those entries
	LogCut     bool  // earlier entries were given up: who needs them gets the state from this member instead

	role  string // as people read it, see [host.Group.RoleText]
	names *names.Table
}

// Ancestor is a history that the present one goes back to.
type Ancestor struct {
	History  string // short name
	Commands Index  // how many it had when it was left, or merged
	How      Descent
	Lossy    bool // commands that were acknowledged in it may be missing: of a merge, see [Group.Divergences]
}

// Descent says how a history became part of another one.
type Descent uint8

const (
	// MergedInto histories lost a merge with the present one, which has their commands.
	MergedInto Descent = iota
	// ForkedByProof histories were left because their majority was proven never to come back.
	ForkedByProof
	// ForkedByOrder histories were left because of a call of Recover.
	ForkedByOrder
	// ForkedForAvailability histories were left because of [AvailabilityFirst].
	ForkedForAvailability
	// BegunFrom is no history but a state that the first one began with, see [StartFrom].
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

// ID, Leader, IsLeader, Committed, Members and Bonds are parts of the Status that cost less to ask for.

// Leader returns the leader, if one is known.
func (g *Group[C, Q, R]) Leader() (PeerID, bool) {
	l := g.host.State().Leader
	return l, !l.IsZero()
}

// IsLeader reports whether this member leads.
func (g *Group[C, Q, R]) IsLeader() bool { return leading(g.host.State()) }

// Committed returns the index of the last command applied here.
func (g *Group[C, Q, R]) Committed() Index { return Index(g.host.Applied()) }

// Members returns the members, this one included, by peer id. It is empty while this member has not joined yet.
func (g *Group[C, Q, R]) Members() []Member {
	s := g.host.State()
	return members(g.host, s, g.host.NextType(s))
}

// Bonds returns the bonds that are up, by peer id.
func (g *Group[C, Q, R]) Bonds() []Bond { return bonds(g.host, g.host.State()) }

// Status returns what this member knows. It works on a closed group too.
func (g *Group[C, Q, R]) Status() Status {
	s := g.host.State()
	next := g.host.NextType(s)
	st := Status{
		role:      g.host.RoleText(s),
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
		Reason:    g.host.Why(s),
		Since:     g.host.Time(s.Since),
		Committed: g.Committed(),
		Policy:    policyOf(&s.Policy),
		Voters:    s.Voters,
		Members:   members(g.host, s, next),
		Bonds:     bonds(g.host, s),
		Failed:    s.Ended,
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
	for _, r := range g.host.Refusals() {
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
			Reachable:  m.Reachable,
			LastSeen:   g.Time(m.LastSeen),
			Stalled:    g.Time(m.Stalled),
			Outdated:   g.Lacks(s, m.Peer, next) != "",
		})
	}
	return out
}

func bonds(g *host.Group, s *host.State) []Bond {
	out := make([]Bond, 0, len(s.Bonds))
	for _, b := range s.Bonds {
		rtt, _ := g.RTT(b.Peer)
		out = append(out, Bond{Peer: b.Peer, Since: b.Since, RTT: rtt})
	}
	return out
}

// String describes the member in a line.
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
	switch {
	case !m.Reachable:
		b.WriteString(" is not reachable")
		if !m.LastSeen.IsZero() {
			fmt.Fprintf(&b, ", last seen %s ago", humanize.Span(time.Since(m.LastSeen)))
		}
	case m.Leader:
		b.WriteString(" leads")
	case !m.Stalled.IsZero():
		fmt.Fprintf(&b, " is connected, and its disk has confirmed no writes for %s", humanize.Span(time.Since(m.Stalled)))
	}
	return b.String()
}

// membersTold bounds the members that a status shows as text.
const membersTold = 20

// String explains the status in a few lines.
func (s Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "group %s on %s: ", names.Label(s.Name, s.Group.Short()), s.names.Describe(s.Self))
	role, since := cmp.Or(s.role, s.Role.String()), ""
	if !s.Since.IsZero() {
		since = " for " + humanize.Span(time.Since(s.Since))
	}
	switch {
	case s.Failed != nil:
		fmt.Fprintf(&b, "over%s: %v", since, s.Failed)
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
		if i == membersTold {
			fmt.Fprintf(&b, "\n  and %d more", len(s.Members)-i)
			break
		}
		b.WriteString("\n  " + m.String())
	}
	if s.Online || s.Failed != nil { // otherwise the reason has them
		for _, r := range s.Refused {
			fmt.Fprintf(&b, "\n  no bond to %s: %s", s.names.Describe(r.Peer), r.Reason)
		}
	}
	return b.String()
}
