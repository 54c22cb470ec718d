// Package monitor keeps a view of a running network for the web page and for programs: what all nodes say of themselves, how
// fast things go, what is wrong, why and what to do about it, and what has happened. [Core] decides all of that and is
// pure; [Watcher] asks the nodes.
package monitor

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// State is a network at one moment: what [status.Network] has, with rates, problems and events. All rates are per second.
// Its JSON form is for programs too: later versions only add to it.
type State struct {
	ID        id.ID         `json:"id"`
	Name      string        `json:"name,omitempty"`
	At        time.Time     `json:"at"`        // by the clock of the node that asks
	Asker     id.PeerID     `json:"asker"`     // the node that asks, from which paths and round-trip times are seen
	Nodes     []status.Peer `json:"nodes"`     // by name
	Groups    []Group       `json:"groups"`    // those that take no commands first
	Streams   []Stream      `json:"streams"`   // one for each producer and each consumer
	Functions []Function    `json:"functions"` // one for each that is served, and each caller
	Notes     []string      `json:"notes"`     // of the node that asks
	Problems  []Problem     `json:"problems"`  // what is wrong now, the worst first
	Events    []Event       `json:"events"`    // the latest 500, the newest first
	Every     float64       `json:"every_ms"`  // how often each node is asked, in milliseconds
}

// Group is a group with its rate. Behind of its members is how far they lag at one moment, though they were asked at
// different ones.
type Group struct {
	status.Group
	Rate float64 `json:"rate"` // commands that are applied
}

// Stream is a producer or a consumer with its rates.
type Stream struct {
	status.Stream
	Rate     float64   `json:"rate"`      // items that were sent by the program, or arrived
	DropRate float64   `json:"drop_rate"` // items that were dropped
	Channels []Channel `json:"channels"`
}

// Channel connects a producer with a consumer.
type Channel struct {
	status.Channel
	Rate     float64 `json:"rate"`
	DropRate float64 `json:"drop_rate"`
}

// Function is a function that a node serves or calls, with its rates.
type Function struct {
	status.Function
	Rate     float64 `json:"rate"`      // calls that were answered, errors of the function included
	FailRate float64 `json:"fail_rate"` // calls that failed, see [status.Function]
}

// Level says how urgent something is.
type Level string

const (
	// Info needs no operator.
	Info Level = "info"
	// Warn is for what works now, and may not for long, or not for all.
	Warn Level = "warn"
	// Error is for what does not work.
	Error Level = "error"
)

// Problem is something that is wrong now.
type Problem struct {
	Kind  string    `json:"kind"` // such as group-offline
	Level Level     `json:"level"`
	About []string  `json:"about"` // what it concerns, foremost first: nodes/ID, groups/ID, streams/ID or functions/ID
	Text  string    `json:"text"`  // what is wrong
	Why   string    `json:"why,omitempty"`
	Todo  string    `json:"todo"` // what an operator can do about it
	Since time.Time `json:"since"`
}

// Event is something that has happened.
type Event struct {
	N     uint64    `json:"n"` // grows by one with each event
	At    time.Time `json:"at"`
	Kind  string    `json:"kind"` // joined, left, restarted, leader, or the kind of a problem that has begun or ended
	Level Level     `json:"level"`
	About []string  `json:"about"` // as in [Problem]
	Text  string    `json:"text"`
	Why   string    `json:"why,omitempty"`
	Todo  string    `json:"todo,omitempty"`
}
