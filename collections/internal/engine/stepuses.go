package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// StepUses tracks the writes of one attempt by step. A collection cannot tell a second write with a step from the first write of
// a retry, and would drop it as a repetition. The zero value is ready to use, and it is safe for concurrent use.
type StepUses struct {
	mu     sync.Mutex
	byName map[string]*stepUse
	// ended is set once the handler has returned.
	ended bool
	// mayHaveOutcome is set once a step has not been rejected as one for a batch that must be split.
	mayHaveOutcome bool
	// err is the error of a reuse.
	err error
}

// stepCall is one call of a write with a step, which may send several commands. It is the replica.Identity.Call of each.
type stepCall struct {
	attempt *Attempt
	name    string
	// batch is set if the step covers several items.
	batch bool
	// digest describes the request, except for a function that it has.
	digest uint64
}

// stepUse is the latest call with a step.
type stepUse struct {
	call   *stepCall
	target id.ID
	// inFlight counts the commands without a response.
	inFlight int
	// decided is set once a call has received the outcome, and unknown once a command may have been applied.
	decided, unknown bool
}

// admits reports whether a call may use the step. Only a write that has failed can be repeated, because an equal write after a
// success may come from a loop that intends both. If the failed write may have been applied, the new one must equal it.
func (u *stepUse) admits(call *stepCall, target id.ID) bool {
	failed := u.inFlight == 0 && !u.decided
	equal := u.target == target && u.call.digest == call.digest
	return u.call == call || (failed && (equal || !u.unknown))
}

// executeTracked executes a command. For a step, it also records the use and reports a duplicate.
func executeTracked(ctx context.Context, c *Collection, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	if cmd.Identity == nil || cmd.Identity.Call == nil {
		return c.Backend.Execute(ctx, cmd)
	}
	done, err := useStep(c, cmd.Identity)
	if err != nil {
		return new(exchange.Reply), 0, err
	}
	res, version, err := c.Backend.Execute(ctx, cmd)
	decided := err == nil && (res.Replayed || cmd.IsFinal(&res.Result))
	if err := done(res, decided, err); err != nil {
		return new(exchange.Reply), 0, err
	}
	if decided {
		monitorStage(ctx, c, cmd.Identity, res.Replayed)
	}
	return res, version, nil
}

// useStep must be called before a command with o is sent to c. It fails if another write has the same step. Otherwise the caller
// must call done with the response. done records whether the step has its outcome, and returns the error of the write.
func useStep(c *Collection, o *replica.Identity) (done func(res *exchange.Reply, decided bool, err error) error, _ error) {
	if o == nil || o.Call == nil {
		return func(_ *exchange.Reply, _ bool, err error) error { return err }, nil
	}
	call := o.Call.(*stepCall)
	s := &call.attempt.Steps
	u, err := s.reserve(call, c.Local.Access.Group)
	if err != nil {
		return nil, err
	}
	return func(res *exchange.Reply, decided bool, err error) error {
		if err == nil {
			err = call.checkChange(c, res.StepChange)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		u.inFlight--
		u.decided = u.decided || decided
		u.unknown = u.unknown || (err != nil && !errors.Is(err, groups.ErrNotApplied))
		s.mayHaveOutcome = s.mayHaveOutcome || !(fault.NeedsSplit(err) || errors.Is(err, fault.ErrAlreadyFinished))
		if errors.Is(err, fault.ErrStepReused) {
			s.err = cmp.Or(s.err, err)
		}
		return err
	}, nil
}

// reserve counts a command of the call as in flight, or fails if another write has its step.
func (s *StepUses) reserve(call *stepCall, target id.ID) (*stepUse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.byName[call.name]
	if u == nil {
		if s.byName == nil {
			s.byName = make(map[string]*stepUse)
		}
		u = &stepUse{call: call}
		s.byName[call.name] = u
	}
	if !u.admits(call, target) {
		err := call.reuseError()
		s.err = cmp.Or(s.err, err)
		return nil, err
	}
	u.call, u.target = call, target
	u.inFlight++
	return u, nil
}

func (call *stepCall) reuseError() error {
	advice := "keep that name for the first write, and give each further write its own"
	if call.batch {
		advice = "its first write counts for the whole batch, so a corrected handler must write the rest of this batch with other names"
	}
	return sentinel.Invalid(fmt.Errorf("collections: %w: %q; %s", fault.ErrStepReused, call.name, advice))
}

// End must be called when the handler has returned. Later steps fail. It returns the result of Err.
func (s *StepUses) End() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	return s.err
}

// Err returns the error with which the attempt must fail because it has reused a step, or nil.
func (s *StepUses) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func (s *StepUses) hasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// MayHaveOutcome reports whether a step may have an outcome, so that its batch must stay whole.
func (s *StepUses) MayHaveOutcome() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range s.byName {
		if u.inFlight > 0 {
			return true
		}
	}
	return s.mayHaveOutcome
}
