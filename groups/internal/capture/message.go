package capture

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// HoldProtocol is the protocol of a session with a leader, which supports OpPrepare, OpHold, OpRelease and OpRecord.
const HoldProtocol = "groups-hold/1"

// MaxHold is the longest hold that a leader grants, apart from round trips.
const MaxHold = 1600 * time.Millisecond

// Op is the operation of a Request.
type Op string

// OpPrepare, OpHold and OpRelease are sent in this order with the same groups, and return one Result per group.
const (
	OpList     Op = "list"     // returns a Listing
	OpPrepare  Op = "prepare"  // waits until the members have caught up, and connects to the leaders
	OpHold     Op = "hold"     // holds the groups for at most Limit
	OpRelease  Op = "release"  // ends the holds, and waits until the states are saved
	OpDescribe Op = "describe" // returns the Description of a saved state
	OpPart     Op = "part"     // writes the part with Key
	OpState    Op = "state"    // writes a saved state without its parts
	OpDiscard  Op = "discard"  // releases a saved state
	OpRecord   Op = "record"   // records that a backup of the groups was completed
)

// Request is one request of a session. The operations on a saved state name exactly one group.
type Request struct {
	Op     Op            `json:"op"`
	Groups []id.ID       `json:"groups,omitzero"`
	Limit  time.Duration `json:"limit,omitzero"`
	Key    uint64        `json:"key,omitzero"`
	Time   time.Time     `json:"time,omitzero"` // for OpRecord, the backup's point in time
}

// Listing lists the groups that a node knows.
type Listing struct {
	Joined    []Group `json:"joined"`
	Elsewhere []Group `json:"elsewhere"` // groups that only its peers have joined

	Stored []StoredGroup `json:"stored,omitzero"` // groups in its stores that are not running
}

// StoredGroup is a group that a node has stored and does not run.
type StoredGroup struct {
	Group
	Restored bool `json:"restored,omitzero"` // it is a backup that no program has opened
	Starting bool `json:"starting,omitzero"` // the node is starting, and may be about to open it
}

// Group is a group in a Listing.
type Group struct {
	ID     id.ID  `json:"id"`
	Name   string `json:"name"`
	Online bool   `json:"online"`
}

// Result is the result of an operation for one group.
type Result struct {
	Problem   string `json:"problem,omitzero"`   // empty on success
	Expired   bool   `json:"expired,omitzero"`   // the problem is that the hold ended before its release
	Permanent bool   `json:"permanent,omitzero"` // a retry on this member would have the same problem

	// For OpHold on a leader, the history and the index of the last command in its log.
	History string `json:"history,omitzero"`
	Index   uint64 `json:"index,omitzero"`
}

// Failed returns n results with the same problem.
func Failed(n int, err error) []Result {
	results := make([]Result, n)
	for i := range results {
		results[i] = Result{Problem: err.Error()}
	}
	return results
}

// Description describes a saved state.
type Description struct {
	Header backup.Header  `json:"header"`
	Parts  []snap.PartRef `json:"parts"`
}
