package engine

import (
	"context"
	"fmt"
	"hash/maphash"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// A collection cannot tell whether a duplicate of ExactlyOnce or WithBatch repeats a write or loses one. The sender knows more. It
// returns an error if the loss is certain, and logs a warning if a correct program can cause the same duplicate.

// sourceKey identifies a source in a collection.
type sourceKey struct {
	target id.ID
	name   string
}

// executeChecked is executeReserved followed by checkAccepted or addDeclined.
func executeChecked(ctx context.Context, c *Collection, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	res, version, err := executeReserved(ctx, c, cmd)
	if err != nil || cmd.Identity == nil {
		return res, version, err
	}
	if !res.Replayed && !cmd.IsFinal(&res.Result) {
		declined := res.Problem == replica.CheckFailed || res.Problem == replica.WrongOffset
		if in, ok := cmd.Identity.Input.(*Input); ok && in.Uses != nil && declined && !c.Kind.IsLock() {
			in.Uses.addDeclined(c, cmd.Identity)
		}
		return res, version, nil
	}
	if err := checkAccepted(ctx, c, cmd.Identity, res, version); err != nil {
		return new(exchange.Reply), 0, err
	}
	return res, version, nil
}

// checkAccepted must be called when c has applied a command with o at a version, or has recognized it as a duplicate. It fails only
// for a duplicate. A client and its local member may both call it for one command.
func checkAccepted(ctx context.Context, c *Collection, o *replica.Identity, res *exchange.Reply, version groups.Index) error {
	if in, ok := o.Input.(*Input); ok && in.Uses != nil {
		return in.Uses.acceptItemWrite(c, o.Name, in, res)
	}
	if o.Batch == nil && (o.Step == nil || !o.Step.Batch) {
		return nil
	}
	w, ok := ctx.Value(batchWritesKey{}).(*BatchWrites)
	if !ok {
		return nil
	}
	err := monitorOf(c).acceptBatchWrite(c, o.Name, w, res, version)
	if err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = err
	}
	return err
}

const (
	warnZeroOutcome = "a repeated write has returned a zero outcome; if the handler uses the outcome, use collections.Step"
	warnRepeated    = "a handler has used an ExactlyOnce step twice, and the second write had no effect; give each write its own step"
	warnOtherBranch = "a conditional write has taken effect, but a later write for the item is a duplicate from an earlier delivery; " +
		"if the handler branches on the condition, use collections.Step"
)

// acceptItemWrite is checkAccepted for a write with ExactlyOnce. Unlike a Step, such a write may differ from an earlier one that
// has failed or whose condition was false.
func (s *StepUses) acceptItemWrite(c *Collection, source string, in *Input, res *exchange.Reply) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := sourceKey{c.Local.Access.Group, source}
	delete(s.declined, key)
	first := s.itemWrites[key]
	if first == nil && s.begun && !s.ended {
		if s.itemWrites == nil {
			s.itemWrites = make(map[sourceKey]*Input)
		}
		s.itemWrites[key] = in
	}
	switch {
	case first == in:
	case first != nil && first.digest != in.digest && !s.ended:
		s.err = sentinel.Invalid(fmt.Errorf("collections: %w: source %q of %q; %s", fault.ErrStepReused, source, c.Name, reuseAdvice))
		if res.Replayed { // otherwise the response to a concurrent duplicate has arrived first
			return s.err
		}
	case first != nil:
		monitorOf(c).warn(c, source, warnRepeated)
	case !res.Replayed:
		s.conditionHeld = s.conditionHeld || in.conditional
	case s.conditionHeld:
		monitorOf(c).warn(c, source, warnOtherBranch)
	case res.Problem == replica.Duplicate:
		monitorOf(c).warn(c, source, warnZeroOutcome)
	}
	return nil
}

var digestSeed = maphash.MakeSeed()

// looseDigest hashes the operations of a request, or its checked keys if it has none. It omits what may differ when a program
// repeats a call: the order of a Go map, a duration that is derived from the time, the random key of a job, and a condition.
func looseDigest(request *replica.Command) (sum uint64) {
	for _, op := range request.Do {
		op.TTL = 0
		if op.Act == replica.Enqueue && op.At == 0 { // not unique
			op.Key = ""
		}
		if op.Act == replica.AppendIf {
			op.At = 0
		}
		sum += maphash.Comparable(digestSeed, op)
	}
	if len(request.Do) == 0 && len(request.If) > 0 {
		return maphash.Comparable(digestSeed, request.If[0].Key)
	}
	return sum
}
