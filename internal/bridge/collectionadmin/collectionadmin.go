// Package collectionadmin declares operations on collections that only the management of run-time collections needs.
// Package collections implements them, and keeps them out of its API in this way.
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

// Handle is embedded in all handles of package collections. It gives access to their backends without an exported method.
type Handle struct{ backend any }

// NewHandle returns the Handle for a backend.
func NewHandle(backend any) Handle { return Handle{backend} }

func (h Handle) adminBackend() any { return h.backend }

// Backend returns the backend of a handle of package collections. It panics if that is not a B.
func Backend[B any](handle any) B { return handle.(interface{ adminBackend() any }).adminBackend().(B) }

// Replica is the backend of a handle with a replica.
type Replica interface {
	Configure(context.Context, Settings) error
	GroupTime() time.Time
	SyncLatency() time.Duration
	// Denials returns the peers that reject this node's ticket, with their reasons.
	Denials() map[id.PeerID]string
	AdvanceTime(context.Context) error
	Leave(context.Context) error
	ServeClients(bool)
}

// AdvanceTime advances the time of a replica's group; see groups.Group.AdvanceTime.
func AdvanceTime(ctx context.Context, handle any) error {
	return Backend[Replica](handle).AdvanceTime(ctx)
}

// ServeClients sets whether clients can use an open replica, which is the default. Each call must change the setting.
func ServeClients(handle any, serve bool) { Backend[Replica](handle).ServeClients(serve) }

// Leave removes a replica from its group; see groups.Group.Leave.
func Leave(ctx context.Context, handle any) error { return Backend[Replica](handle).Leave(ctx) }

// Configure applies settings through a handle with a replica.
func Configure(ctx context.Context, handle any, s Settings) error {
	return Backend[Replica](handle).Configure(ctx, s)
}

// Time returns the time of a replica's group, or the zero time if it is unknown.
func Time(handle any) time.Time { return Backend[Replica](handle).GroupTime() }

// GroupID returns the id of a collection's group, without opening it. O is collections.Option, and P is the unexported type that
// it modifies.
func GroupID[O ~func(P) error, P interface {
	GroupID(kind, name string, opts []O) (id.ID, error)
}](kind, name string, opts []O) (id.ID, error) {
	var options P
	return options.GroupID(kind, name, opts)
}
