package engine

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Attempt is one delivery of a job, an item or a batch to a handler. It gives the handler's steps their identities. It is safe for
// concurrent use.
type Attempt struct {
	// Source is the queue or the log. Source and Delivery are constant.
	Source   *Collection
	Delivery replica.Delivery
	Steps    StepUses

	// marking is a semaphore that guards mark. The first step creates it.
	create  sync.Once
	marking chan struct{}
	mark    *replica.StepMark
}

// attemptKey is the context key of an *Attempt.
type attemptKey struct{}

// Context returns the context for the handler.
func (a *Attempt) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, attemptKey{}, a)
}

// SourceEscaper keeps the parts of a source's name apart.
var SourceEscaper = strings.NewReplacer("%", "%25", "/", "%2F")

// consumer returns the name of the source that the targets of the steps have.
func (a *Attempt) consumer() string {
	name := SourceEscaper.Replace(a.Source.Name)
	switch group, _ := replica.SplitJobKey(a.Delivery.Claim.Key); {
	case a.Delivery.IsBatch():
		return "cursor:" + name + "/" + SourceEscaper.Replace(a.Delivery.Cursor.Name)
	case a.Source.Kind == KindLog:
		return "workers:" + name + "/" + SourceEscaper.Replace(group)
	default:
		return "queue:" + name
	}
}

// ID returns text that identifies the job, item or batch in all attempts.
func (a *Attempt) ID(ctx context.Context) (string, error) {
	mark, err := a.markOnce(ctx)
	if err != nil {
		return "", err
	}
	id := mark.UnitID(a.consumer())
	return hex.EncodeToString(id[:]), nil
}

// markOnce returns the mark that all steps of the attempt carry.
func (a *Attempt) markOnce(ctx context.Context) (_ *replica.StepMark, err error) {
	a.create.Do(func() { a.marking = make(chan struct{}, 1) })
	if err := Acquire(ctx, a.marking); err != nil {
		return nil, err
	}
	defer func() { <-a.marking }()
	if a.mark == nil {
		a.mark, err = a.readMark(context.WithValue(WithoutWriteID(ctx), TxnKey{}, nil))
	}
	return a.mark, fault.AsNotApplied(err)
}

var (
	errUnitLost  = fmt.Errorf("%w: the handler does not hold its job or batch", fault.ErrLost)
	errBeyondLog = errors.New("the batch is beyond the end of the log")
)

// readMark reads the mark, and prepares the source if necessary. A member that is behind only knows of fewer finished units, so a
// read must be linearizable only to confirm a problem.
func (a *Attempt) readMark(ctx context.Context) (*replica.StepMark, error) {
	for stale, prepared := true, false; ; {
		x := &exchange.ReadStepMark{Delivery: a.Delivery, Choice: rand.Uint64(), Stale: stale}
		err := a.Source.Backend.Perform(ctx, x, exchange.ModeOf(stale))
		switch {
		case err != nil:
			return nil, err
		case x.Problem == replica.None:
			return &x.Mark, nil
		case x.Problem == replica.Missing && !prepared:
			res, _, err := a.Source.Apply(ctx, replica.NewCommand(0, a.Delivery.PrepareOp()))
			if err != nil {
				return nil, err
			}
			if res.Problem == replica.CheckFailed {
				return nil, fault.Rejected(errBeyondLog)
			}
			prepared = true
		case stale:
			stale = false
		case x.Problem == replica.Overlap:
			batch := x.Mark.Unit
			return nil, fault.Rejected(fmt.Errorf("the cursor was moved into the batch from offset %d to %d, whose steps may have happened in part; "+
				"seek to %[1]d and let the handler omit the unwanted items, or seek to %[3]d to skip the batch", batch.First, batch.Last, batch.Last+1))
		default:
			return nil, errUnitLost
		}
	}
}

// step is the value of WriteIDKey for a step. attempt is nil outside of a handler.
type step struct {
	attempt *Attempt
	name    string
}

// WithStep implements Step.
func WithStep(ctx context.Context, name string) context.Context {
	a, _ := ctx.Value(attemptKey{}).(*Attempt)
	return context.WithValue(ctx, WriteIDKey{}, &step{a, name})
}

// IsStep reports whether ctx is the result of Step.
func IsStep(ctx context.Context) bool {
	_, ok := ctx.Value(WriteIDKey{}).(*step)
	return ok
}

var errNoHandler = errors.New("a step needs the context of a running handler of a job queue, a worker group or Cursor.Run")

// CheckStepName fails if the name of a step is empty or too long.
func CheckStepName(name string) error {
	if name == "" || len(name) > replica.MaxNameSize {
		return fault.Rejected(fmt.Errorf("a step must have 1 to %d bytes, not %d", replica.MaxNameSize, len(name)))
	}
	return nil
}

// writeID returns the identity for one call with the step.
func (s *step) writeID(ctx context.Context) (*WriteID, error) {
	a := s.attempt
	if a == nil || a.Steps.hasEnded() {
		return nil, fault.Rejected(errNoHandler)
	}
	if err := CheckStepName(s.name); err != nil {
		return nil, err
	}
	consumer := a.consumer()
	if len(consumer) > replica.MaxSourceName {
		return nil, fault.Rejected(errors.New("the name of the queue or log is too long for a source"))
	}
	mark, err := a.markOnce(ctx)
	if err != nil {
		return nil, err
	}
	call := &stepCall{attempt: a, name: s.name, batch: mark.Unit.First < mark.Unit.Last}
	return &WriteID{Mode: replica.BySource, Name: consumer, step: mark, call: call, input: Input{Source: a.Source, History: mark.History}}, nil
}

// StableText implements writeid.Stable.
func (s *step) StableText(ctx context.Context) (string, error) {
	id, err := s.writeID(ctx)
	if err != nil {
		return "", err
	}
	unit := id.step.UnitID(id.Name)
	text := replica.NewRecordID(id.Mode, string(unit[:])+s.name, 0)
	return hex.EncodeToString(text[:]), nil
}
