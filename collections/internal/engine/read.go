package engine

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// Row is an encoded element.
type Row struct {
	coder                any // the *Coder that decodes the row; see Handle
	Key, priority, value string
	Type                 string // type string of the value
}

// RowOf builds a row and resolves the type of its value in the schema.
func (c *Coder) RowOf(s *replica.Schema, key, priority string, value replica.Value) Row {
	c.AdoptPriorityType(s)
	return c.NewRow(key, priority, value.Data, s.Type(value.Type))
}

// NewRow returns a row whose value has the type string typ.
func (c *Coder) NewRow(key, priority, value, typ string) Row {
	return Row{c, key, priority, value, typ}
}

// DecodeValue decodes the row's value, if it has one. After an error, the row counts as skipped, and a transaction cannot
// commit, because its writes may depend on the row's absence.
func (r *Row) DecodeValue(v any) error {
	c := r.coder.(*Coder)
	err := c.types.DecodeEntry(r.Key, r.Type, r.value, v)
	if err == nil {
		return nil
	}
	if t, inTxn := c.backend.(Transaction); inTxn {
		t.Abort(fault.CannotHold(err))
	}
	return err
}

// Read decodes the key, priority and value into the pointers that are not nil. It returns false if the handle's types
// cannot decode a part.
func (r *Row) Read(key, priority, value any) bool {
	c := r.coder.(*Coder)
	var err error
	if key != nil {
		err = c.types.DecodeKey(r.Key, key)
	}
	if err == nil && priority != nil {
		err = c.priorities.DecodeKey(r.priority, priority)
	}
	if err != nil {
		c.types.Skipped.Add(r.Key, r.value, err)
	}
	return err == nil && (value == nil || r.DecodeValue(value) == nil)
}

// Decode is like Read for a read that returns an error instead of skipping the row. The error matches ErrTypeMismatch.
func (r *Row) Decode(key, priority, value any) (err error) {
	c := r.coder.(*Coder)
	if key != nil {
		err = c.types.DecodeKey(r.Key, key)
	}
	if err == nil && priority != nil {
		err = c.priorities.DecodeKey(r.priority, priority)
	}
	if err == nil && value != nil {
		err = c.types.DecodeValue(r.Type, r.value, value)
		if err != nil && key != nil && r.Key != "" {
			err = fmt.Errorf("key %.80s: %w", fmt.Sprint(reflect.ValueOf(key).Elem()), err)
		}
	}
	if err != nil {
		return fault.NotApplied(fault.CannotHold(err))
	}
	return nil
}

// ReadJob is like Read for a claimed job. If a decoder panics, it logs the panic and returns false, so that the caller
// releases the job. Other reads must not do that, because the row would appear to be missing.
func (r *Row) ReadJob(key, priority, value any) (ok bool) {
	if p := panics.Catch(func() { ok = r.Read(key, priority, value) }); p != nil {
		r.coder.(*Coder).ReportDecoderPanic(p)
	}
	return ok
}

// RunningJobKey is the context key of the *RunningJob whose handler received the context.
type RunningJobKey struct{}

// RunningJob is a job whose handler may write to the job's own queue.
type RunningJob struct {
	Queue *Local
	Key   string
	// ReplacedItself is set once the handler has started a write that may replace or remove the job.
	ReplacedItself atomic.Bool
}

// NoteOwnReplacement records that a handler is about to replace or remove its own job. The handler is then not canceled
// in the middle of that write.
func (i *Local) NoteOwnReplacement(ctx context.Context, cmd *replica.Command) {
	j, _ := ctx.Value(RunningJobKey{}).(*RunningJob)
	if j == nil || !j.Queue.isSame(i) {
		return
	}
	for n := range cmd.Do {
		if cmd.Do[n].MayRemove(j.Key) {
			j.ReplacedItself.Store(true)
		}
	}
}

// QueueRow is RowOf for a row of a queue.
func (c *Coder) QueueRow(s *replica.Schema, x replica.Row) *Row {
	r := c.RowOf(s, x.Key, x.Priority, x.Value)
	return &r
}

// ResultRow returns the queue row in the result of a pop or a claim.
func (c *Coder) ResultRow(a *exchange.Reply) *Row {
	c.settlePriorityType()
	return new(c.NewRow(a.Key, a.Priority, a.Value.Data, a.Type))
}

// Event is an encoded change.
type Event struct {
	Kind            replica.ChangeKind
	At              int
	Version, Resume groups.Index
	New, Old        Row // typ is empty if there is no value
	// ReportsErr makes Read set Err instead of skipping or converting a change whose key or new value the handle's types cannot hold.
	ReportsErr bool
	Err        error
}

// Read decodes a change with the handle's types, which may turn a Put into a Deleted. It returns false if the change
// cannot be represented and must be skipped.
func (e *Event) Read(key, newValue, oldValue any) bool {
	if hasKey := e.Kind >= replica.ChangePut && e.Kind <= replica.ChangeEvicted; !hasKey {
		key = nil
	}
	if e.ReportsErr {
		e.Err = e.New.Decode(key, nil, newValue)
		_ = e.Old.Decode(nil, nil, oldValue) // the change that wrote this value has reported it
		return true
	}
	if !e.New.Read(key, nil, nil) {
		return false
	}
	before, err := e.Old.DecodeValue(oldValue), e.New.DecodeValue(newValue)
	switch {
	case errors.Is(err, codec.ErrLoss) && e.Kind == replica.ChangePut: // reads omit the row from now on
		e.Kind = replica.ChangeDeleted
		return e.Old.Type != "" && before == nil
	case errors.Is(err, codec.ErrLoss): // keeps the positions in a list correct
		return true
	default:
		return err == nil
	}
}

// EventsOf returns a function that converts the changes of a replica and passes them to yield.
func (c *Coder) EventsOf(yield func(*Event) bool) func(*replica.Schema, *replica.Change, groups.Index) bool {
	var hidden *replica.Change // first of the two changes that import a failed job; see replica.Command.TranslateFailed
	return func(s *replica.Schema, x *replica.Change, resume groups.Index) bool {
		switch top := string(replica.TopPriority); {
		case x.Priority == top:
			hidden = x
			return true
		case x.OldPriority == top && hidden != nil:
			both := *x
			both.Old, both.OldPriority = hidden.Old, hidden.OldPriority
			x, hidden = &both, nil
		}
		return yield(&Event{
			Kind: x.Kind, At: x.Index, Version: groups.Index(x.Version), Resume: resume,
			New: c.RowOf(s, x.Key, x.Priority, x.New), Old: c.RowOf(s, x.Key, x.OldPriority, x.Old),
		})
	}
}
