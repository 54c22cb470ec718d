package engine

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// Backend executes the commands of a collection, and provides the state that they are built from. Each role of a handle has
// one implementation:
//
//   - A member proposes commands to the group, and reads the local replica.
//   - A client sends commands and reads to a member.
//   - A proxy is a member that executes the commands of clients.
//   - A transaction applies commands to a private copy of the collection.
//
// Jobs, locks and logs are built on a collection, and so work with each backend.
type Backend interface {
	executor
	stateReader
	SourceStore
	Close() error
}

// executor is the part of a backend that writes.
type executor interface {
	// PrepareUndeclared is [Collection.PrepareWrite] for a handle whose types are not known to be in the schema.
	PrepareUndeclared(context.Context) error
	// Declare adds the handle's types to the schema; see [Collection.EnsureDeclared].
	Declare(context.Context) error
	// Execute executes a command for [Collection.Apply], which must be its only caller. The result is never nil.
	Execute(context.Context, replica.Command) (*exchange.Reply, groups.Index, error)
	// ExecuteMany executes commands in one call of the group, without the preparations of [Collection.Apply]. The commands
	// must not add data.
	ExecuteMany(context.Context, ...replica.Command) ([]*exchange.Reply, error)
	// Delay returns how the network currently delays commands.
	Delay() grouphealth.Delay
	// Abort reports that a write has failed before it reached Execute.
	Abort(error)
	// AwaitTurn waits until a command that is in the wait queue should be sent again.
	AwaitTurn(context.Context, *replica.Command) error
}

// Reject is like fault.NotApplied, and also aborts b if it is a transaction.
func Reject(b Backend, err error) error {
	if err != nil {
		b.Abort(err)
	}
	return fault.NotApplied(err)
}

// stateReader is the part of a backend that reads.
type stateReader interface {
	// Perform serves an exchange on the local replica, or at a client's member.
	Perform(context.Context, exchange.Exchange, exchange.CallMode) error
	// RemainingTTL returns the TTL for an Edit of a row in nanoseconds, or zero if the row does not expire. A client returns zero,
	// and its member fills in the TTL.
	RemainingTTL(key replica.Text) int64
	// ValuesHaveOneForm reports whether equal values are known to have equal encodings.
	ValuesHaveOneForm() bool
	// ReadRow returns the row that a check refers to. free is false if other callers are waiting for the row.
	ReadRow(ctx context.Context, checks []replica.Check) (row exchange.Reply, free bool, err error)
	// Schema and Version describe the latest state that the handle has seen.
	Schema() replica.Schema
	Version() groups.Index
	// Strong waits until that state includes all committed writes.
	Strong(context.Context) error
	// Now returns the group's time in Unix nanoseconds.
	Now() int64
	// AppliedTime returns the time of the latest command. A client returns Now, because it has no better bound.
	AppliedTime() int64
	// Sleep waits for d. It returns false if ctx is done or the handle stops first.
	Sleep(ctx context.Context, d time.Duration) bool
}

// Handle is the untyped interface of the handles of all roles. Arguments of type any are pointers to the caller's keys,
// priorities and values.
type Handle interface {
	SourceStore
	Close() error
	Export(context.Context, io.Writer) error
	ImportLines(context.Context, io.Reader) (Outcome, error)
	// Watch calls yield with the changes after a version, in order, until yield returns false.
	Watch(ctx context.Context, from groups.Index, yield func(*Event) bool)
	// WatchKeys is Watch for one key of a map or, if prefix is set, for the keys that start with it.
	WatchKeys(ctx context.Context, key any, prefix bool, from groups.Index, yield func(*Event) bool)

	// Write executes an operation and decodes the value of its result into value, unless value is nil.
	Write(ctx context.Context, r Request, value any) (Outcome, error)

	// WriteIf executes an operation if its row has the value old or, if old is nil, does not exist. Otherwise OK is
	// false and value receives the existing value.
	WriteIf(ctx context.Context, old any, r Request, value any) (Outcome, error)

	// WriteAll executes operations atomically if all conditions hold. Otherwise OK is false and failedKey receives the key
	// of the first condition that failed.
	WriteAll(ctx context.Context, conditions []Condition, requests []Request, failedKey any) (Outcome, error)

	// WriteMany executes operations in batches. Outcome.Value is the number of added or removed rows.
	WriteMany(context.Context, replica.Action, iter.Seq[Request]) (Outcome, error)

	// Count executes an operation. Outcome.Value is the number of changed rows.
	Count(context.Context, Request) (Outcome, error)

	// DeletePrefix removes the rows of a table whose keys start with a prefix. Outcome.Value is their number.
	DeletePrefix(ctx context.Context, prefix any) (Outcome, error)

	// Update performs a read-modify-write on the row with a key. OK reports whether the row exists afterwards.
	Update(ctx context.Context, key any, e UpdateFunc) (Outcome, error)

	// The following methods are for queues.
	Pop(context.Context, replica.Action) (*Row, Outcome, error) // returns nil if no entry is ready
	RemoveRange(ctx context.Context, from, to any, exclusive bool) (Outcome, error)
	Push(ctx context.Context, r Request, value any) (Outcome, error) // decodes the replaced value into value
}

// Request is an operation whose key, priority and value are not yet encoded.
type Request struct {
	Act replica.Action
	// Key, Priority and Value point to the caller's arguments. They are nil if the action does not use them.
	Key, Priority, Value any
	// Seen points to the value that Value replaces, or is nil if that is unknown; see coding.Types.EncodeOver.
	Seen any
	// isNew is set if ReadSeen has found no row.
	isNew bool
	// Index is a list index, or the new length for Truncate. OtherIndex is the second index of a Swap.
	Index, OtherIndex uint64
	// TTL is the TTL of an entry or the delay of a job, in nanoseconds. Zero means none.
	TTL int64
}

// UpdateFunc is the untyped form of the function passed to Update.
type UpdateFunc struct {
	// OldValue points to the function's argument, and NewValue to its result.
	OldValue, NewValue any
	// Call runs the function. had reports whether the row exists, and the result whether it should exist afterwards.
	Call func(had bool) bool
}

// Condition requires that a key has a value. Both are pointers, and Value is nil if the key must be missing.
type Condition struct{ Key, Value any }

// SourceStore is the part of a handle that manages the sources of sequence numbers.
type SourceStore interface {
	LastSequence(ctx context.Context, source string) (uint64, bool, error)
	// SourcesAfter returns a page of the sources after an id.
	SourcesAfter(ctx context.Context, id []byte) ([]replica.Source, error)
	DeleteSource(ctx context.Context, name string) (bool, error)
}

// TxnKey is the context key of the current transaction.
type TxnKey struct{}

// Transaction is a running transaction, as other handles of its collection see it.
type Transaction interface {
	// IsOpenOn reports whether the transaction belongs to a collection and has not finished.
	IsOpenOn(*Local) bool
	// StageVisible adds a command to the transaction, and returns its result at the group's time now.
	StageVisible(cmd *replica.Command, now int64) (exchange.Reply, error)
	// AfterCommit registers a function to call once the transaction has committed.
	AfterCommit(func())
	Abort(error)
}

var errWrongHandle = errors.New("writes in a transaction must use the transaction's handle")

// TxnOf returns the transaction on this collection that ctx belongs to, or nil.
func (i *Local) TxnOf(ctx context.Context) Transaction {
	if t, ok := ctx.Value(TxnKey{}).(Transaction); ok && t.IsOpenOn(i) {
		return t
	}
	return nil
}

// Outcome is the result of a write; see the type of package collections. Value is a number of rows, if the write counts them.
type Outcome struct {
	Value      int
	OK         bool
	Version    groups.Index
	Evicted    bool
	EvictedKey string
	Duplicate  bool
}
