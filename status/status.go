// Package status describes what runs on a node and in a network.
//
// A [Node] is the status of one node. In package mosaik, Network.Status returns it for the local node, and
// Network.StatusOf requests it from a peer. [Merge] combines the status of several nodes into a [Network], which is what
// the command "mosaik status" prints.
//
// Every reason and note has a [Code]. The messages may change between releases, but the codes do not.
//
// All types have a JSON form to which later releases only add fields. Ids are hexadecimal strings and times follow
// RFC 3339. Fields that do not apply are omitted. An empty list is encoded as [] unless its field is tagged omitempty.
package status

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Node is the status of one node, as that node reports it.
type Node struct {
	ID      id.PeerID `json:"id"`
	Name    string    `json:"name,omitempty"`
	Network id.ID     `json:"network"`
	// Version is the version of the mosaik module that the program was built with.
	Version string `json:"version"`
	// Started is when the node started. Like all times in a Node, it is measured by the node's own clock.
	Started time.Time `json:"started"`
	// At is when the status was taken.
	At time.Time `json:"at,omitzero"`
	// Addrs lists the addresses at which other nodes can reach the node.
	Addrs []string `json:"addrs"`
	// Known is the number of peers in the node's catalog.
	Known int `json:"known"`
	// Peers lists the node's peers. A response to another node lists only the unreachable peers.
	Peers  []Peer  `json:"peers"`
	Groups []Group `json:"groups"`
	// Streams has one element per producer and per consumer.
	Streams []Stream `json:"streams"`
	// Functions has one element per handler and per caller.
	Functions []Function `json:"functions"`
	// Notes describes conditions that may prevent other nodes from connecting.
	Notes []string `json:"notes"`
	// NoteCodes has the code of each element of Notes, in the same order.
	NoteCodes []Code `json:"note_codes,omitempty"`
	// Connections lists the open connections, sorted by peer id.
	Connections []Connection `json:"connections"`
	// Omitted is the number of groups, streams, functions and peers that did not fit into a response.
	Omitted int `json:"omitted,omitempty"`
	// Reach describes how other nodes can reach the node or why they cannot, and why any of its connections are relayed.
	Reach string `json:"reach,omitempty"`
	// Stores lists the durable stores in which the node has joined groups.
	Stores []Store `json:"stores,omitempty"`
	// Zone is the failure domain of the node, or empty if it has none.
	Zone string `json:"zone,omitempty"`
	// Memory is nil unless the node has a memory limit.
	Memory *Memory `json:"memory,omitempty"`
	// HTTP is the URL at which "mosaik node" or "mosaik web" serves HTTP. It is empty for other programs.
	HTTP string `json:"http,omitempty"`
}

// Peer is a node as another node sees it. The fields from Answered on are set only in a [Network].
type Peer struct {
	ID    id.PeerID `json:"id"`
	Name  string    `json:"name,omitempty"`
	Addrs []string  `json:"addrs"`
	// Tags lists the names of the peer's tags. A tag without a name appears as its id.
	Tags    []string  `json:"tags"`
	Started time.Time `json:"started"`
	// Seen is the time of the last heartbeat.
	Seen time.Time `json:"seen"`
	// Lost is when the peer became unreachable. It is zero while the peer is reachable.
	Lost time.Time `json:"lost,omitzero"`
	// Transport is "tcp" or "quic", or empty if there is no connection to the peer.
	Transport string `json:"transport,omitempty"`
	// RTT is the round-trip time in milliseconds, or zero if it has not been measured.
	RTT float64 `json:"rtt_ms,omitempty"`
	// Relay is the peer that relays the connection. It is zero for a direct connection.
	Relay id.PeerID `json:"relay,omitzero"`

	// Answered is true if the node has reported its status.
	Answered bool   `json:"answered,omitempty"`
	Version  string `json:"version,omitempty"`
	// Problem explains why the node has not reported its status.
	Problem string `json:"problem,omitempty"`
	// ProblemCode is the code of Problem.
	ProblemCode Code `json:"problem_code,omitempty"`
	// Known is the number of peers in the node's catalog.
	Known int `json:"known,omitempty"`
	// Notes has the node's own notes, followed by the notes that [Merge] adds.
	Notes []string `json:"notes,omitempty"`
	// NoteCodes has the code of each element of Notes, in the same order.
	NoteCodes []Code `json:"note_codes,omitempty"`
	// Reach is the node's [Node.Reach].
	Reach string `json:"reach,omitempty"`
	// Connections is the node's [Node.Connections].
	Connections []Connection `json:"connections,omitempty"`
	// Stores is the node's [Node.Stores].
	Stores []Store `json:"stores,omitempty"`
	// Memory is the node's [Node.Memory].
	Memory *Memory `json:"memory,omitempty"`
	// HTTP is the node's [Node.HTTP].
	HTTP string `json:"http,omitempty"`
}

// Connection is a connection between two nodes, as one of them sees it.
type Connection struct {
	Peer id.PeerID `json:"peer"`
	// Transport is "tcp" or "quic".
	Transport string `json:"transport"`
	// RTT is the round-trip time in milliseconds, or zero if it has not been measured.
	RTT float64 `json:"rtt_ms,omitempty"`
	// Relay is the peer that relays the connection. It is zero for a direct connection.
	Relay id.PeerID `json:"relay,omitzero"`
	Since time.Time `json:"since"`
}

// Group is a group as one member reports it. In a [Network], it combines the reports of all members.
type Group struct {
	ID   id.ID  `json:"id"`
	Name string `json:"name,omitempty"`
	// History is the short name of the history, or empty if the member has none yet. Different histories of one group
	// merge unless they are in conflict.
	History string `json:"history,omitempty"`
	// Conflicts lists connected histories of the group that merge only on request, because the merge would mix two
	// installations or discard a history on disk.
	Conflicts []string `json:"conflicts,omitempty"`
	// Role is the role of the reporting member: joining, learner (about to vote), spare, observer, follower, candidate
	// or leader. It is empty in a [Network].
	Role string `json:"role,omitempty"`
	// Online is true if the group accepts commands.
	Online bool `json:"online"`
	// Reason explains why the group is offline.
	Reason string `json:"reason,omitempty"`
	// Code identifies the root cause of Reason and of Failed. It is empty if Reason is empty.
	Code Code `json:"code,omitempty"`
	// Replaced is true if a group with another state machine has taken over the state. A replaced group never accepts
	// commands again.
	Replaced bool `json:"replaced,omitempty"`
	// Since is when Online last changed.
	Since  time.Time `json:"since,omitzero"`
	Leader id.PeerID `json:"leader,omitzero"`
	Term   uint64    `json:"term"`
	// Applied is the number of applied commands.
	Applied uint64   `json:"applied"`
	Voters  int      `json:"voters"`
	Members []Member `json:"members"`
	// Notes describes operations in progress and other problems.
	Notes []string `json:"notes"`
	// NoteCodes has the code of each element of Notes, in the same order.
	NoteCodes []Code `json:"note_codes,omitempty"`
	// Failed is the error with which the group has stopped on this node.
	Failed string `json:"failed,omitempty"`
	// VotersExpected is the number of voters that the group has when all of its ExpectMembers are present.
	VotersExpected int `json:"voters_expected,omitempty"`
	// Type is the type of the commands that the group accepts, as package codec describes it. A long description is
	// truncated.
	Type string `json:"type,omitempty"`
	// NextType is the command type of the newest program among the members, while the group does not accept all
	// commands of that type. See [Member.Outdated]. A long description is truncated.
	NextType string `json:"next_type,omitempty"`
	// Durable is true if the reporting member keeps its log on disk.
	Durable bool `json:"durable,omitempty"`
	// LastBackup is the time of the last completed backup of the group that the reporting members know of, or zero.
	LastBackup time.Time `json:"last_backup,omitzero"`
	// Lineage lists up to 8 histories from which the current history descends, newest first.
	Lineage []Ancestor `json:"lineage"`
	// Collection identifies the collection that the group implements. It is zero for other groups.
	Collection Collection `json:"collection,omitzero"`
}

// Collection describes a data structure of package collections.
type Collection struct {
	// Kind is map, set, vec, cell, once, queue, lock, keyedlock or log.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Secret is true if a secret is required to open the collection.
	Secret bool `json:"secret,omitempty"`
	// Tickets is true if a ticket is required to open the collection.
	Tickets bool `json:"tickets,omitempty"`
	// Elements is the number of elements in the reporting member's replica. It is reported only if the collection
	// requires neither a secret nor a ticket.
	Elements int `json:"elements,omitempty"`
	// Jobs summarizes the jobs of a queue, under the same condition as Elements.
	Jobs JobSummary `json:"jobs,omitzero"`
	// Log summarizes a log, under the same condition as Elements.
	Log *LogSummary `json:"log,omitempty"`
}

// JobSummary summarizes the jobs in one replica of a queue. While the replica is busy, for example with restoring a
// snapshot, its node repeats the previous summary.
type JobSummary struct {
	// Managed is true once the queue has had a write by this release. No program needs to check it.
	Managed bool `json:"managed,omitempty"`
	// HoldsJobs is true if the entries are meant for workers, which a policy, a schedule, a pause, an attempt, a generated key or the node's own
	// call of Enqueue shows. It is false for a plain priority queue.
	HoldsJobs bool `json:"holds_jobs,omitempty"`
	// Paused is true while workers cannot claim the queue's jobs.
	Paused bool `json:"paused,omitempty"`
	// Ready is the number of jobs that are waiting for a worker.
	Ready int `json:"ready"`
	// Delayed is the number of jobs that become ready later.
	Delayed int `json:"delayed"`
	// Taken is the number of jobs that workers have claimed.
	Taken int `json:"taken"`
	// Failed is the number of dead letters.
	Failed int `json:"failed"`
	// OldestReady is how long the longest-waiting ready job has been ready, in milliseconds. It is overstated by up to a
	// second, and zero if no job is ready.
	OldestReady float64 `json:"oldest_ready_ms,omitempty"`
	// Completed is the number of jobs that were completed.
	Completed uint64 `json:"completed,omitempty"`
	// FailedAttempts is the number of attempts that have failed.
	FailedAttempts uint64 `json:"failed_attempts,omitempty"`
	// Dropped is the number of dead letters that the queue has removed because it had too many.
	Dropped uint64 `json:"dropped,omitempty"`
	// ResultsDropped is the number of results that the queue has removed before their expiry because of its size limit.
	ResultsDropped uint64 `json:"results_dropped,omitempty"`
	// BlockedSchedules is the number of stored schedules whose due tick the node cannot enqueue.
	BlockedSchedules int `json:"blocked_schedules,omitempty"`
	// LastError is the error of the latest failed attempt. In a [Node], it is one line of at most 256 bytes, without the traceback.
	LastError string `json:"last_error,omitempty"`
	// LastErrorAt is the time of that attempt, on the group's clock.
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
}

// OldestReadyAge returns OldestReady as a duration.
func (s JobSummary) OldestReadyAge() time.Duration {
	return time.Duration(s.OldestReady * float64(time.Millisecond))
}

// String describes the jobs in one line.
func (s JobSummary) String() string {
	text := fmt.Sprintf("%s ready, %s delayed, %s taken, %s failed",
		humanize.Number(s.Ready), humanize.Number(s.Delayed), humanize.Number(s.Taken), humanize.Number(s.Failed))
	if s.Paused {
		text += "; paused"
	}
	if s.BlockedSchedules > 0 {
		text += "; " + humanize.Count(s.BlockedSchedules, "blocked schedule")
	}
	if s.OldestReady > 0 {
		text += "; the oldest ready job has waited " + humanize.Duration(s.OldestReadyAge())
	}
	if s.FailedAttempts > 0 {
		text += "; " + humanize.Count(s.FailedAttempts, "failed attempt") + ", last error: " + s.LastError
	}
	return text
}

// Ancestor is a history that became part of a group's current history.
type Ancestor struct {
	// History is the short name of the history.
	History string `json:"history"`
	// Commands is the number of commands that the history had when it was merged or forked.
	Commands uint64 `json:"commands"`
	// How describes in words how the history became part of the current history.
	How string `json:"how"`
	// Lossy is true if commands that were acknowledged in the history may be missing.
	Lossy bool `json:"lossy,omitempty"`
}

// String describes the history.
func (a Ancestor) String() string {
	text := fmt.Sprintf("continues history %s of %s: %s", a.History, humanize.Count(a.Commands, "command"), a.How)
	if a.Lossy {
		text += "; acknowledged commands may be missing"
	}
	return text
}

// Member is a member of a group. The fields from Answered on are reported by the member itself. In a [Node] they are
// set only for the node's own member, and in a [Network] for every member that has responded.
type Member struct {
	ID    id.PeerID `json:"id"`
	Name  string    `json:"name,omitempty"`
	Voter bool      `json:"voter"`
	// Durable is true if the member keeps its log on disk.
	Durable bool `json:"durable"`
	// Reachable is true if the reporting member can reach this member. In a [Network], that is normally the leader.
	Reachable bool `json:"reachable"`
	// Seen is when the reporting member last heard from this member.
	Seen time.Time `json:"seen,omitzero"`
	// Lost is true if the member is on disk, and has been unreachable from the reporting member for its removal timeout.
	Lost bool `json:"lost,omitempty"`
	// Stalled is when the disk of a connected member stopped completing writes. It is zero while the disk works.
	Stalled time.Time `json:"stalled,omitzero"`
	// Preference is "Reluctant" or "Observer", or empty for a normal member.
	Preference string `json:"preference,omitempty"`
	// Outdated is true if the member prevents the group from accepting commands of [Group.NextType], because its
	// program does not know them or because it is disconnected.
	Outdated bool `json:"outdated,omitempty"`
	// Zone is the zone of the member's node. It is empty if the node has none, or if the reporting member does not know it.
	Zone string `json:"zone,omitempty"`

	// Diverged is true if the member has reported [CodeStateDiverged]. It is set only in a [Network].
	Diverged bool `json:"diverged,omitempty"`

	// Answered is true if the member has reported its status.
	Answered bool   `json:"answered"`
	Role     string `json:"role,omitempty"`
	Online   bool   `json:"online"`
	// Reason explains why the group is offline on this member.
	Reason string `json:"reason,omitempty"`
	// Code is the code of Reason.
	Code    Code   `json:"code,omitempty"`
	Applied uint64 `json:"applied"`
	// Behind is the number of commands that the leader has applied and this member has not. A small lag is normal
	// under load.
	Behind uint64 `json:"behind"`
}

// Stream is a producer or a consumer of a stream on one node.
type Stream struct {
	ID   id.ID     `json:"id"`
	Name string    `json:"name,omitempty"`
	Node id.PeerID `json:"node"`
	// Producer is true for a producer and false for a consumer.
	Producer bool `json:"producer"`
	Online   bool `json:"online"`
	// Reason explains why the producer or consumer is blocked.
	Reason string `json:"reason,omitempty"`
	// Code is the code of Reason.
	Code Code `json:"code,omitempty"`
	// Note names a possible cause if a consumer has no producer, such as a renamed item type.
	Note string `json:"note,omitempty"`
	// Items is the number of items that the program has sent, or that the consumer has received.
	Items uint64 `json:"items"`
	// Dropped is the number of items that were dropped because a consumer lagged. Only producers count them.
	Dropped uint64 `json:"dropped"`
	// Replaced is the number of items that newer items have replaced under the policy KeepLatest.
	Replaced uint64 `json:"replaced,omitempty"`
	// Channels lists the channels to the nodes at the other end.
	Channels []Channel `json:"channels"`
	// Refused lists the peers that have no channel, each with the reason.
	Refused []string `json:"refused"`
	// RefusedCodes has the code of each element of Refused, in the same order.
	RefusedCodes []Code `json:"refused_codes,omitempty"`
}

// Function is a function that a node serves or calls.
type Function struct {
	ID   id.ID     `json:"id"`
	Name string    `json:"name,omitempty"`
	Node id.PeerID `json:"node"`
	// Serves is true for a handler and false for a caller.
	Serves bool `json:"serves"`
	Online bool `json:"online"`
	// Reason explains why calls are blocked.
	Reason string `json:"reason,omitempty"`
	// Code is the code of Reason.
	Code Code `json:"code,omitempty"`
	// Calls is the number of completed calls, including calls for which the function returned an error.
	Calls uint64 `json:"calls"`
	// Failed is the number of calls that returned an error (for a handler) or got no response (for a caller).
	Failed uint64 `json:"failed"`
	// Refused is the number of calls that the handler has rejected.
	Refused uint64 `json:"refused"`
	Running int    `json:"running"`
	Waiting int    `json:"waiting"`
	// P50 is the median latency of the last 256 calls in milliseconds, or zero if there were none. For a handler it is
	// the running time of the function. For a caller it includes waiting and retries.
	P50 float64 `json:"p50_ms,omitempty"`
	// P99 is the 99th percentile of the same latencies.
	P99 float64 `json:"p99_ms,omitempty"`
	// Refusals has one line, with the reason, for each caller that a handler rejects, or for each node that does not
	// serve the function to a caller. [Node.UnmarshalJSON] joins the lines into one.
	Refusals string `json:"refusals,omitempty"`
	// RefusalCodes has the [Code] of each line of Refusals, separated by spaces. It is a string so that Function
	// remains comparable.
	RefusalCodes string `json:"refusal_codes,omitempty"`
}

// Channel connects a producer with a consumer.
type Channel struct {
	Peer    id.PeerID `json:"peer"`
	Name    string    `json:"name,omitempty"`
	Items   uint64    `json:"items"`
	Dropped uint64    `json:"dropped"`
	// Waiting is the number of items that are queued on this side: at the producer for the consumer, or at the
	// consumer for its program.
	Waiting int `json:"waiting"`
	// Replaced is the number of items that newer items have replaced under the policy KeepLatest.
	Replaced uint64 `json:"replaced,omitempty"`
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
		if s.Note != "" {
			fmt.Fprintf(&b, "; %s", s.Note)
		}
		b.WriteByte('\n')
	}
	for _, note := range n.Notes {
		fmt.Fprintf(&b, "%s\n", note)
	}
	return b.String()
}

// Urgency ranks groups by their need for attention: it returns 0 if the group is offline, 1 if it is online, and 2 if it
// was replaced.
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

// Label returns the name of the node and its short id, as they appear in logs and errors.
func (n *Node) Label() string { return names.Label(n.Name, n.ID.Short()) }

// Label returns the name of the peer and its short id.
func (p *Peer) Label() string { return names.Label(p.Name, p.ID.Short()) }

// Label returns the name of the member and its short id.
func (m *Member) Label() string { return names.Label(m.Name, m.ID.Short()) }

// Label returns the name of the group and its short id.
func (g *Group) Label() string { return names.Label(g.Name, g.ID.Short()) }

// Label returns the name of the stream, or its short id if it has no name.
func (s *Stream) Label() string { return cmp.Or(s.Name, s.ID.Short()) }
