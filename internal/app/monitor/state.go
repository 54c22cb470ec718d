// Package monitor maintains a view of a running network for the web page and its API: the status of all nodes, rates,
// current problems with advice, and a log of events. [Watcher] polls the nodes. [Analyzer] derives the view from their
// responses and performs no I/O.
package monitor

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// State describes a network at one point in time. It extends [status.Network] with rates, problems and events. All
// rates are per second. Later releases only add to its JSON form.
//
// Nodes includes the members of groups that are no longer in the network. A node that does not respond has the HTTP URL and
// the directories of the stores that it last reported.
type State struct {
	ID        id.ID         `json:"id"`
	Name      string        `json:"name,omitempty"`
	At        time.Time     `json:"at"`                   // by the clock of the polling node
	Asker     id.PeerID     `json:"asker"`                // the polling node, from which paths and round-trip times are measured
	Nodes     []status.Peer `json:"nodes"`                // sorted by name
	Groups    []Group       `json:"groups"`               // offline groups first
	Streams   []Stream      `json:"streams"`              // one element per producer and per consumer
	Functions []Function    `json:"functions"`            // one element per handler and per caller
	Notes     []string      `json:"notes"`                // the notes of the polling node
	NoteCodes []status.Code `json:"note_codes,omitempty"` // the code of each note
	Problems  []Problem     `json:"problems"`             // the current problems, most severe first
	Events    []Event       `json:"events"`               // the latest 500 events, newest first
	Every     float64       `json:"every_ms"`             // the poll interval of each node, in milliseconds
}

// plainGroups returns the groups without their rates.
func (s *State) plainGroups() []status.Group {
	groups := make([]status.Group, len(s.Groups))
	for i, g := range s.Groups {
		groups[i] = g.Group
	}
	return groups
}

// Group is a group with its rate. The lag of its members is corrected for their having been polled at different times.
type Group struct {
	status.Group
	Rate float64 `json:"rate"` // applied commands
}

// Stream is a producer or a consumer with its rates.
type Stream struct {
	status.Stream
	Rate     float64   `json:"rate"`      // items sent by the program, or received
	DropRate float64   `json:"drop_rate"` // dropped items
	Channels []Channel `json:"channels"`
}

// Channel is a channel between a producer and a consumer, with its rates.
type Channel struct {
	status.Channel
	Rate     float64 `json:"rate"`
	DropRate float64 `json:"drop_rate"`
}

// Function is a function that a node serves or calls, with its rates.
type Function struct {
	status.Function
	Rate     float64 `json:"rate"`      // completed calls, including calls for which the function returned an error
	FailRate float64 `json:"fail_rate"` // failed calls, see [status.Function.Failed]
}

// Problem is a current fault.
type Problem struct {
	Kind  string         `json:"kind"` // for example group-offline
	Level diagnose.Level `json:"level"`
	// the affected objects, most important first: nodes/ID, groups/ID, streams/ID or functions/ID
	About []string    `json:"about"`
	Text  string      `json:"text"` // the headline
	Why   string      `json:"why,omitempty"`
	Code  status.Code `json:"code,omitempty"` // the cause; empty for problems that are derived from rates
	Todo  string      `json:"todo"`           // the advice for an operator
	Since time.Time   `json:"since"`
	// the full reasons of the first affected groups and members, if Text and Why summarize them
	Details []string `json:"details,omitempty"`
}

// Event is an entry of the event log.
type Event struct {
	N     uint64         `json:"n"` // the sequence number, which grows by one with each event
	At    time.Time      `json:"at"`
	Kind  string         `json:"kind"` // joined, left, restarted, leader, or the kind of a new or resolved problem
	Level diagnose.Level `json:"level"`
	About []string       `json:"about"` // as in [Problem]
	Text  string         `json:"text"`
	Why   string         `json:"why,omitempty"`
	Todo  string         `json:"todo,omitempty"`
}
