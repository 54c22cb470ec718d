// Package collectionadmin declares operations on collections that only the management of run-time collections needs.
// Package collections implements them, and keeps them out of its API in this way.
package collectionadmin

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Settings is one change to the configuration of a collection. It is applied atomically.
type Settings struct {
	// Revision orders the changes. A change has no effect if one with the same or a higher revision was applied.
	Revision uint64
	// Reset first removes all elements, locks, records of deduplication, the policy and statistics of a queue, and the
	// consumers and retention of a log. The types and the next offset of a log remain.
	Reset bool
	// Quota and Bound replace the limits, unless they are nil. Zero removes a limit.
	Quota *int64
	Bound *int
	// KeepBytes and KeepFor replace the retention of a log, unless they are nil. Zero removes a limit.
	KeepBytes *int64
	KeepFor   *time.Duration
	// Policy is a collections.JobPolicy that replaces the policy of a queue, or nil.
	Policy any
}

// Package collections sets these variables.
var (
	// GroupID returns the id of a collection's group, without opening it. options is a []collections.Option.
	GroupID func(kind, name string, options any) (id.ID, error)

	// Configure applies settings through a replica, and activates deduplication.
	Configure func(ctx context.Context, handle any, s Settings) error

	// Time returns the time of a replica's group, or the zero time if it is unknown.
	Time func(handle any) time.Time

	// CheckPolicy returns an error if a collections.JobPolicy is invalid.
	CheckPolicy func(policy any) error
)
