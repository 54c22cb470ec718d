// Package jobqueue runs the jobs of queues and worker groups on any backend. A [Claimer] claims jobs, renews their leases, runs their
// handlers in pools, and settles them. [Queue], [Job] and [Leaser] are its interfaces to the typed handles.
//
// Its tests are in package collections.
package jobqueue

import (
	"context"
	"encoding/json"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Queue is the untyped interface of a queue's jobs. A *Claimer implements it, and txnJobs within a transaction.
type Queue interface {
	Take(ctx context.Context, lease time.Duration) (Job, error)
	Enqueue(context.Context, []Request) (engine.Outcome, error)
	RunPool(context.Context, Pool, TakeFunc) error
	RunPeriodic(ctx context.Context, p schedule.Periodic, build func(tick time.Time) []Request) error
	SetPolicy(context.Context, collectionadmin.JobPolicy) (groups.Index, error)
	ApplyToFailed(context.Context, replica.Action) (engine.Outcome, error)
	// ApplyToLease executes an operation on a detached lease, and the operations in then as part of the same command.
	ApplyToLease(ctx context.Context, token string, op func(replica.JobRef) replica.Op, then ...replica.Op) error
	CompleteLease(ctx context.Context, token string, result json.RawMessage, next []Request) error
	// JobStatus returns a status whose key is JSON.
	JobStatus(ctx context.Context, key any, wait bool) (exchange.JobStatus, error)

	SetSchedule(context.Context, schedule.Spec, Request) error
	ChangeSchedule(context.Context, replica.Op) (found bool, err error)
	// Schedules returns nil if the member does not support stored schedules.
	Schedules(context.Context) (*exchange.ReadSchedules, error)

	// Administer executes operations that do not depend on the queue's types. Outcome.Value is the number of changed jobs.
	Administer(context.Context, ...replica.Op) (engine.Outcome, error)
	Purge(context.Context, replica.JobState) (engine.Outcome, error)
}

// Job is a job that this process has claimed. Package collections documents the methods that its type Job also has.
type Job interface {
	// Claim describes the claim. The caller must not modify it.
	Claim() *Claim
	// Attempt identifies the steps of this claim.
	Attempt() *engine.Attempt
	// Collection returns the queue or the log of the job.
	Collection() *engine.Collection
	SetResult(any) error
	Extend(ctx context.Context, lease time.Duration) error
	Done(context.Context) error
	DoneAndEnqueue(context.Context, []Request) error
	Return(ctx context.Context, after time.Duration) error
	Fail(ctx context.Context, cause error) error
	Detach(ctx context.Context, lease time.Duration) (token string, err error)
	// Skip releases a job that this program cannot decode.
	Skip()
	// RunHandler calls handler and keeps the lease until it returns. A timeout of zero means no limit. report settles the job
	// according to the handler's result.
	RunHandler(ctx context.Context, timeout time.Duration, handler func(context.Context) error) (report func())
}

// Leaser claims the jobs of a client's queue for the bearers of tokens.
type Leaser interface {
	// TakeLease claims one job. It returns false if no job is ready within wait.
	TakeLease(ctx context.Context, lease, wait time.Duration, accept AcceptFunc) (bool, error)
	// RunBatch and ReadyCount serve RunJobBatch and ReadyJobs of jsoncollection.Backend.
	RunBatch(context.Context, clientopt.JobBatch, AcceptFunc) (done []clientopt.CompletionState, ready int, err error)
	ReadyCount() int
	// Only the following parts also apply to a log.
	BatchSender
	// AttemptOf implements jsoncollection.Backend.
	AttemptOf(context.Context, clientopt.Delivery) (clientopt.Attempt, error)
}

// AcceptFunc receives a job that was claimed for the bearer of a token. It returns false if it cannot decode the entry.
type AcceptFunc func(*engine.Row, LeasedJob) bool

// TakeFunc claims a job and returns it with a function that calls the user's handler for it.
type TakeFunc func(ctx context.Context, lease time.Duration) (Job, func(context.Context) error, error)
