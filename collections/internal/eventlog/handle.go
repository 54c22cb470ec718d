// Package eventlog implements logs on any backend: appends, reads, retention, cursors and worker groups. [Handle], [Cursor] and
// [Workers] are its interfaces to the typed handles.
//
// Its tests are in package collections.
package eventlog

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Handle is the untyped interface of a log.
type Handle interface {
	// Append appends n items. item returns a pointer to each of them.
	Append(ctx context.Context, n int, item func(i int) any) (Span, error)
	AppendIf(ctx context.Context, next uint64, n int, item func(i int) any) (Span, bool, error)
	Trim(ctx context.Context, before logread.Position) error
	Read(ctx context.Context, from, to logread.Position, yield ItemFunc)
	Tail(ctx context.Context, from logread.Position, yield ItemFunc)
	Resolve(context.Context, logread.Position) (logread.Position, uint64, error)
	Info(context.Context) (exchange.LogInfo, error)
	// SetRetention stores limits, after the limits in the handle's options.
	SetRetention(context.Context, engine.RetentionOptions) error
	Name() string
	NewCursor(name string) Cursor
	NewWorkers(name string, options WorkersConfig) Workers
	Close() error
}

// Cursor is the untyped interface of a cursor. The type Cursor of package collections documents the methods.
type Cursor interface {
	Tail(ctx context.Context, yield ItemFunc)
	Run(ctx context.Context, batchSize int, handle BatchHandler) error
	Commit(ctx context.Context, reader Reader, offset uint64) error
	Seek(context.Context, logread.Position) error
	Delete(context.Context) (bool, error)
	AcquireLease(ctx context.Context, lease, wait time.Duration) (CursorLease, bool, error)
	// ExtendLease waits for up to wait, so that one command can extend the leases of several cursors.
	ExtendLease(ctx context.Context, token string, lease, wait time.Duration) error
	// ApplyToLease executes an operation for the bearer of a token from AcquireLease.
	ApplyToLease(ctx context.Context, token string, op func(replica.CursorRef) replica.Op) error
}

// Workers is the untyped interface of a worker group. The type Workers of package collections documents the methods.
type Workers interface {
	Take(ctx context.Context, lease time.Duration) (jobqueue.Job, *RawItem, error)
	TakeLease(ctx context.Context, lease, wait time.Duration, decode func(*RawItem) error) (token string, _ *JobItem, err error)
	// RunBatch serves jsoncollection.Backend.RunItemBatch. sender must belong to the client of the log.
	RunBatch(ctx context.Context, sender jobqueue.BatchSender, b clientopt.JobBatch, accept AcceptFunc) (BatchResult, error)
	RunPool(context.Context, jobqueue.Pool, jobqueue.TakeFunc) error
	FailedJobs(ctx context.Context, yield func(*JobItem) bool) error
	SetPolicy(context.Context, collectionadmin.JobPolicy) error
	Move(context.Context, logread.Position) (replica.Move, error)
	PlanMove(context.Context, logread.Position) (replica.Move, error)
	Delete(context.Context) (bool, error)
	Administer(ctx context.Context, op replica.Op, offset uint64) (*exchange.Reply, error)
	// ApplyToLease executes an operation for the bearer of a job's token.
	ApplyToLease(ctx context.Context, token string, op func(replica.JobRef) replica.Op) error
	// WarnUndecodable logs once that this program cannot decode some items.
	WarnUndecodable(error)
}

// Reader is the reader of a cursor, as the items that it has delivered refer to it.
type Reader = *cursorReader
