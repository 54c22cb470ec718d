// Package status describes what runs on a node, and what runs in a network. [Node] is what one node knows of itself and
// of others; mosaik's Network.Status returns it, and Network.StatusOf asks another node for its own. [Merge] makes one
// view of what several nodes say, as the command mosaik status shows it.
//
// All types have a JSON form that later versions only add to. Ids are hexadecimal text, times are RFC 3339. What does
// not apply is left out, lists never are.
package status

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/names"
)

// Node is what a node knows.
type Node struct {
	ID        id.PeerID  `json:"id"`
	Name      string     `json:"name,omitempty"`
	Network   id.ID      `json:"network"`
	Version   string     `json:"version"`     // of the module mosaik that the program was built with
	Started   time.Time  `json:"started"`     // by the node's clock, as are all its times
	At        time.Time  `json:"at,omitzero"` // when all this was so; not set by earlier versions
	Addrs     []string   `json:"addrs"`       // where others can reach it
	Known     int        `json:"known"`       // peers that it sees
	Peers     []Peer     `json:"peers"`       // in the answer to another node only those that it cannot reach
	Groups    []Group    `json:"groups"`
	Streams   []Stream   `json:"streams"`   // one for each producer and each consumer
	Functions []Function `json:"functions"` // one for each that is served, and each caller
	Notes     []string   `json:"notes"`     // what may keep others away
	// Connections are those that the node has now, by peer id; not told by earlier versions.
	Connections []Connection `json:"connections"`
	// Omitted counts groups, streams and peers that did not fit into the answer to another node.
	Omitted int `json:"omitted,omitempty"`
	// Reach says in a sentence whether others can reach the node, how, and if not, why.
	Reach     string `json:"reach,omitempty"`
	NoteCodes []Code `json:"note_codes,omitempty"`
}

// Peer is a node as others see it.
type Peer struct {
	ID        id.PeerID `json:"id"`
	Name      string    `json:"name,omitempty"`
	Addrs     []string  `json:"addrs"`
	Tags      []string  `json:"tags"` // names, or ids of those without one
	Started   time.Time `json:"started"`
	Seen      time.Time `json:"seen"`                // latest sign of life
	Lost      time.Time `json:"lost,omitzero"`       // since when it cannot be reached; not set while it can
	Transport string    `json:"transport,omitempty"` // of the connection to it: tcp or quic; empty: there is none
	RTT       float64   `json:"rtt_ms,omitempty"`    // round-trip time in milliseconds, if it was measured
	Relay     id.PeerID `json:"relay,omitzero"`      // the peer through which the connection leads; not set: it is direct

	// Of a [Network] only.

	Answered bool     `json:"answered,omitempty"` // the node has told its status
	Version  string   `json:"version,omitempty"`
	Problem  string   `json:"problem,omitempty"` // why it has not answered
	Known    int      `json:"known,omitempty"`   // peers that it sees
	Notes    []string `json:"notes,omitempty"`
	Reach    string   `json:"reach,omitempty"` // see [Node]

	Connections []Connection `json:"connections,omitempty"` // of the node to others, see [Node]
	ProblemCode Code         `json:"problem_code,omitempty"`
	NoteCodes   []Code       `json:"note_codes,omitempty"`
}

// Connection is a connection between two nodes, as one of them sees it.
type Connection struct {
	Peer      id.PeerID `json:"peer"`
	Transport string    `json:"transport"`        // tcp or quic
	RTT       float64   `json:"rtt_ms,omitempty"` // round-trip time in milliseconds, if it was measured
	Relay     id.PeerID `json:"relay,omitzero"`   // the peer through which the connection leads; not set: it is direct
	Since     time.Time `json:"since"`
}

// Group is a group as one of its members sees it or, in a [Network], as all of them together do.
type Group struct {
	ID      id.ID  `json:"id"`
	Name    string `json:"name,omitempty"`
	History string `json:"history,omitempty"` // short name of the history; groups of one id and different histories merge unless they are in conflict
	// Conflicts lists connected histories of the group that were bootstrapped separately and merge only on request.
	Conflicts []string `json:"conflicts,omitempty"`
	Role      string   `json:"role,omitempty"`   // of the member that says this: joining, learner (about to vote), spare, observer, follower, candidate or leader
	Online    bool     `json:"online"`           // it takes commands
	Reason    string   `json:"reason,omitempty"` // why it does not
	// Replaced says that a group with another machine has taken over the state: this one takes no commands any more.
	Replaced bool      `json:"replaced,omitempty"`
	Since    time.Time `json:"since,omitzero"` // when online last changed
	Leader   id.PeerID `json:"leader,omitzero"`
	Term     uint64    `json:"term"`
	Applied  uint64    `json:"applied"` // commands
	Voters   int       `json:"voters"`
	Members  []Member  `json:"members"`
	Notes    []string  `json:"notes"`            // what else is in progress or wrong
	Failed   string    `json:"failed,omitempty"` // why the group is over on this node

	// VotersExpected is how many voters the group should have: as many as vote when it has the members of its
	// ExpectMembers. Earlier versions do not set it.
	VotersExpected int `json:"voters_expected,omitempty"`

	// Type is that of the commands that the group takes, as package codec describes it, and NextType that of the newest
	// program that a member runs, while the group does not take all of its commands: see [Member.Outdated]. Long ones
	// are cut.
	Type     string `json:"type,omitempty"`
	NextType string `json:"next_type,omitempty"`

	Durable bool       `json:"durable,omitempty"` // the member that says this keeps its log on disk
	Lineage []Ancestor `json:"lineage"`           // histories that this one goes back to, the latest first, at most 8

	// Collection says which collection the group is. It is the zero value for other groups, and where only members of
	// v0.2 or earlier have told.
	Collection Collection `json:"collection,omitzero"`
	Code       Code       `json:"code,omitempty"`
	NoteCodes  []Code     `json:"note_codes,omitempty"`
}

// Collection is a data structure of package collections.
type Collection struct {
	Kind string `json:"kind"` // map, set, vec, cell, once, queue or lock
	Name string `json:"name"`

	Secret  bool `json:"secret,omitempty"`  // it takes a secret to open it
	Tickets bool `json:"tickets,omitempty"` // and tickets, or only those

	Elements int `json:"elements,omitempty"` // in the copy of the member that says this; told only if anyone can open it
}

// Ancestor is a history that became part of a group's present one.
type Ancestor struct {
	History  string `json:"history"`         // short name
	Commands uint64 `json:"commands"`        // how many it had when it was merged, or left
	How      string `json:"how"`             // in words
	Lossy    bool   `json:"lossy,omitempty"` // commands that were acknowledged in it may be missing
}

// String describes the history.
func (a Ancestor) String() string {
	text := fmt.Sprintf("continues history %s of %s: %s", a.History, humanize.Count(a.Commands, "command"), a.How)
	if a.Lossy {
		text += "; acknowledged commands may be missing"
	}
	return text
}

// Member is a member of a group.
type Member struct {
	ID         id.PeerID `json:"id"`
	Name       string    `json:"name,omitempty"`
	Voter      bool      `json:"voter"`
	Durable    bool      `json:"durable"`              // keeps its log on disk
	Reachable  bool      `json:"reachable"`            // from the member that says this; of a Network, from the leader
	Seen       time.Time `json:"seen,omitzero"`        // by that member
	Stalled    time.Time `json:"stalled,omitzero"`     // since when its disk has confirmed no writes though it is connected
	Preference string    `json:"preference,omitempty"` // Reluctant or Observer; empty: normal
	Outdated   bool      `json:"outdated,omitempty"`   // it keeps the group from taking commands of NextType: its program does not know them, or it is away

	// What the member says of itself; set in a [Network], and of the member that describes the group.

	Answered bool   `json:"answered"`
	Role     string `json:"role,omitempty"`
	Online   bool   `json:"online"`
	Reason   string `json:"reason,omitempty"`
	Applied  uint64 `json:"applied"`
	Behind   uint64 `json:"behind"` // commands that the leader has applied and it has not; some are under way under load
	Code     Code   `json:"code,omitempty"`
}

// Stream is a producer or a consumer of a stream on a node.
type Stream struct {
	ID           id.ID     `json:"id"`
	Name         string    `json:"name,omitempty"`
	Node         id.PeerID `json:"node"`
	Producer     bool      `json:"producer"` // false: a consumer
	Online       bool      `json:"online"`
	Reason       string    `json:"reason,omitempty"` // why it waits
	Items        uint64    `json:"items"`            // sent by the program, or arrived
	Dropped      uint64    `json:"dropped"`          // for consumers that lag; a consumer does not count them here
	Channels     []Channel `json:"channels"`         // to the nodes at the other end
	Refused      []string  `json:"refused"`          // which peers have no channel, and why
	Code         Code      `json:"code,omitempty"`
	RefusedCodes []Code    `json:"refused_codes,omitempty"`
}

// Function is a function that a node serves, or calls.
type Function struct {
	ID      id.ID     `json:"id"`
	Name    string    `json:"name,omitempty"`
	Node    id.PeerID `json:"node"`
	Serves  bool      `json:"serves"` // false: the node calls it
	Online  bool      `json:"online"`
	Reason  string    `json:"reason,omitempty"` // why calls wait
	Calls   uint64    `json:"calls"`            // that were answered, errors of the function included
	Failed  uint64    `json:"failed"`           // by an error of the function; of a caller, without an answer
	Refused uint64    `json:"refused"`          // that were turned away
	Running int       `json:"running"`
	Waiting int       `json:"waiting"`

	// P50 and P99 are the milliseconds within which half, and 99 of 100, of the latest calls ended: of a caller with all
	// attempts and waiting, else how long the function ran. Up to 256 calls count; zero without any.
	P50 float64 `json:"p50_ms,omitempty"`
	P99 float64 `json:"p99_ms,omitempty"`

	// Refusals says which callers this node does not allow, or which nodes do not serve the function for this caller,
	// and why, a line for each.
	Refusals     string `json:"refusals,omitempty"`
	Code         Code   `json:"code,omitempty"`
	RefusalCodes string `json:"refusal_codes,omitempty"`
}

// Channel connects a producer with a consumer.
type Channel struct {
	Peer    id.PeerID `json:"peer"`
	Name    string    `json:"name,omitempty"`
	Items   uint64    `json:"items"`
	Dropped uint64    `json:"dropped"`
	Waiting int       `json:"waiting"` // items that wait on this side: at the producer for the consumer, at the consumer for its program
}

// String describes the node in a few lines.
func (n Node) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "node %s sees %s\n", n.Label(), humanize.Count(n.Known, "peer"))
	for _, g := range n.Groups {
		fmt.Fprintf(&b, "group %s: %s\n", g.Label(), g.state())
		for _, note := range g.Notes {
			fmt.Fprintf(&b, "  %s\n", note)
		}
	}
	for _, s := range n.Streams {
		what, others := "consumes", "producer"
		if s.Producer {
			what, others = "produces", "consumer"
		}
		fmt.Fprintf(&b, "%s %s: %s", what, s.Label(), humanize.Count(len(s.Channels), others))
		if s.Reason != "" {
			fmt.Fprintf(&b, "; %s", s.Reason)
		}
		b.WriteByte('\n')
	}
	for _, note := range n.Notes {
		fmt.Fprintf(&b, "%s\n", note)
	}
	return b.String()
}

// Urgency orders groups by what an operator has to do: 0 for one that is offline, 1 online, 2 replaced.
func (g *Group) Urgency() int {
	switch {
	case g.Replaced:
		return 2
	case g.Online:
		return 1
	default:
		return 0
	}
}

func (g *Group) state() string {
	switch {
	case g.Failed != "":
		return "failed: " + g.Failed
	case g.Replaced:
		return "replaced: " + g.Reason
	case !g.Online:
		return fmt.Sprintf("offline as %s: %s", g.Role, g.Reason)
	default:
		return fmt.Sprintf("online as %s, %s, %s applied", g.Role, humanize.Count(len(g.Members), "member"), humanize.Count(g.Applied, "command"))
	}
}

// Label returns the name of the node and the beginning of its id, as logs and errors show it.
func (n *Node) Label() string { return names.Label(n.Name, n.ID.Short()) }

// Label returns the name of the peer and the beginning of its id.
func (p *Peer) Label() string { return names.Label(p.Name, p.ID.Short()) }

// Label returns the name of the member and the beginning of its id.
func (m *Member) Label() string { return names.Label(m.Name, m.ID.Short()) }

// Label returns the name of the group and the beginning of its id.
func (g *Group) Label() string { return names.Label(g.Name, g.ID.Short()) }

// Label returns the name of the stream, or the beginning of its id.
func (s *Stream) Label() string { return cmp.Or(s.Name, s.ID.Short()) }
