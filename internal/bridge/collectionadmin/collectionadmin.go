// Package collectionadmin declares the settings and operations that only the management of run-time collections needs.
package collectionadmin

import (
	"cmp"
	"context"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// MetastoreName is the name of the map that defines the run-time collections.
const MetastoreName = "mosaik.meta"

// DefinitionPrefix starts the keys of the definitions in that map.
const DefinitionPrefix = "collection/"

// Settings is one change to the configuration of a collection. It is applied atomically.
type Settings struct {
	// Revision orders the changes. A change has no effect if one with the same or a higher revision was applied.
	Revision uint64
	// Reset first removes all elements, locks, records of deduplication, the policy and statistics of a queue, and the
	// consumers and retention of a log. The types and the next offset of a log remain.
	Reset bool
	// Deleted makes the members reject writes that add data, until a later revision is applied.
	Deleted bool
	// Quota and Bound replace the limits, unless they are nil. Zero removes a limit.
	Quota *int64
	Bound *int
	// KeepBytes and KeepFor replace the retention of a log, unless they are nil. Zero removes a limit.
	KeepBytes *int64
	KeepFor   *time.Duration
	// Policy replaces the policy of a queue, unless it is nil.
	Policy *JobPolicy
}

// JobPolicy mirrors collections.JobPolicy, which documents the fields.
type JobPolicy struct {
	MaxAttempts    int
	Backoff        time.Duration
	MaxBackoff     time.Duration
	Multiplier     float64
	Jitter         float64
	FailedTTL      time.Duration
	MaxFailed      int
	ResultTTL      time.Duration
	MaxResultBytes int64
}

// WithDefaults returns the policy of a queue with the default for each zero field.
func (p JobPolicy) WithDefaults() JobPolicy {
	p.Backoff = cmp.Or(p.Backoff, time.Second)
	p.MaxBackoff = cmp.Or(p.MaxBackoff, max(5*time.Minute, p.Backoff))
	p.Multiplier = cmp.Or(p.Multiplier, 2)
	p.Jitter = cmp.Or(p.Jitter, 0.25)
	p.MaxResultBytes = cmp.Or(p.MaxResultBytes, 64<<20)
	return p
}

// Replica has the private operations of a handle with a replica; see bridge.Collections.Replica.
type Replica interface {
	// Configure applies settings to the collection.
	Configure(context.Context, Settings) error
	// GroupTime returns the time of the group, or the zero time if it is unknown.
	GroupTime() time.Time
	// SyncLatency returns the estimated time that a command waits for disks.
	SyncLatency() time.Duration
	// Denials returns the peers that reject this node's ticket, with their reasons.
	Denials() map[id.PeerID]string
	// AdvanceTime advances the time of the group; see groups.Group.AdvanceTime.
	AdvanceTime(context.Context) error
	// Leave removes the replica from its group; see groups.Group.Leave.
	Leave(context.Context) error
	// ServeClients sets whether clients can use the open replica, which is the default. Each call must change the
	// setting.
	ServeClients(bool)
}

// Expired counts the data of a collection that expires in a period.
type Expired struct {
	Entries, DeadLetters, Results int
	// Items counts the items of a log. It is an upper bound if Estimated is set.
	Items     uint64
	Estimated bool
}
