package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
)

// Execute implements engine.Backend.
func (cl *Client) Execute(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	if cl.Kind.Prioritized {
		cl.Local.NoteOwnReplacement(ctx, &cmd)
	}
	for {
		x := new(exchange.Write)
		cmd.Type = cl.Types.CurrentDigest(cmd.Type)
		x.OneCommand[0], x.Commands = cmd, x.OneCommand[:]
		if err := cl.Submit(ctx, x); err != nil {
			return new(exchange.Reply), 0, err
		}
		r := &x.Results[0]
		if r.Problem == replica.Undecodable {
			return new(exchange.Reply), 0, fault.NotApplied(fault.ErrCannotHold)
		}
		if r.Problem != replica.UnknownTypes || cl.Kind.IsLock() && cmd.Type != cl.Types.Digest() {
			return &r.Reply, r.Version, nil
		}
		if err := cl.Declare(ctx); err != nil {
			return new(exchange.Reply), 0, err
		}
	}
}

// Submit executes the commands of an exchange, each at most once. The commands of earlier calls that have returned are
// applied before them or never.
func (cl *Client) Submit(ctx context.Context, x *exchange.Write) error {
	if cl.slots.hasAbandoned.Load() {
		if err := cl.fenceAbandoned(ctx); err != nil {
			return err
		}
	}
	if r := cl.router.View().Route; cl.passive && r != nil && r.Local != nil { // the group limits these calls
		return cl.submitAdmitted(ctx, x)
	}
	if !cl.router.View().Online() { // in the gate, the call would also wait until the calls before it have failed
		if err := cl.awaitOnline(ctx); err != nil {
			return err
		}
	}
	if first := &x.Commands[0]; first.Turn != 0 && first.Since != 0 { // the member may delay the calls in the gate for this one
		return cl.submitAdmitted(ctx, x)
	}
	pass, ok := cl.writes.EnterShare(ctx, cl.Lifetime.Context.Done(), x.Commands[0].IsUpkeep(cl.Kind.IsLock()), writeShare(x.Commands, cl.memberRTT()))
	if !ok {
		return cl.awaitOnline(ctx)
	}
	err := cl.submitAdmitted(ctx, x)
	cl.writes.Leave(pass, err)
	return err
}

// awaitOnline waits until the collection is online, or returns the error of an unsent write, which reports any outage. It always
// fails if ctx is done or the client is closed.
func (cl *Client) awaitOnline(ctx context.Context) error {
	if _, err := cl.router.AwaitRoute(ctx, false, new(time.Time)); err != nil {
		return cl.CallError(err, false)
	}
	return nil
}

// submitAdmitted is Submit for a write that may start.
func (cl *Client) submitAdmitted(ctx context.Context, x *exchange.Write) error {
	first := &x.Commands[0]
	if first.Identity.IsCallerSlot() {
		return cl.submitInCallerSlot(ctx, x)
	}
	if first.Identity != nil {
		return cl.sendIdentified(ctx, x)
	}
	if len(first.Do) == 0 || first.Do[0].Act == replica.Declare { // repeating these is harmless
		return cl.Send(ctx, x, exchange.CallWrite)
	}
	if !cl.usesSlots() {
		return cl.Send(ctx, x, exchange.CallWriteOnce)
	}
	cl.slots.assign(x.Commands)
	err := cl.sendIdentified(ctx, x)
	// The recorded result of an earlier attempt could be a grant that the member withholds during the grace period.
	if retry, ok := errors.AsType[*rejectedRetry](err); ok && !errors.Is(retry.rejection, fault.ErrGracePeriod) {
		err = cl.resolveRejection(ctx, x, retry)
	}
	for i := range x.Results {
		x.Results[i].Replayed = false // the caller has made only one call
	}
	if err == nil && cl.shouldClear(x) {
		cl.clearSlot(*x.Commands[0].Identity)
		return nil
	}
	unknown := errors.Is(err, groups.ErrOutcomeUnknown)
	cl.slots.release(x.Commands, unknown)
	if !unknown && errors.Is(err, groups.ErrUnsupportedByMember) { // a collection that cannot be converted yet has no slots
		for i := range x.Commands {
			x.Commands[i].Identity = nil
		}
		return cl.Send(ctx, x, exchange.CallWriteOnce)
	}
	return err
}

// doneContext returns ctx if it is done, and the client's lifetime otherwise.
func (cl *Client) doneContext(ctx context.Context) context.Context {
	if ctx.Err() != nil {
		return ctx
	}
	return cl.Lifetime.Context
}

// Send performs an exchange.Write and records the state that its response reports.
func (cl *Client) Send(ctx context.Context, x *exchange.Write, mode exchange.CallMode) error {
	stop := cl.renewClaims(ctx, x.Commands)
	defer stop()
	if err := cl.Perform(ctx, x, mode); err != nil {
		return err
	}
	for i := range x.Results {
		if x.Results[i].Omitted {
			again := &exchange.Write{Commands: []replica.Command{{Identity: x.Commands[i].Identity}}}
			switch err := cl.Perform(ctx, again, exchange.CallWrite); {
			case errors.Is(err, fault.ErrResultDropped):
				x.Results[i].Problem = replica.ResultDropped
			case err != nil:
				return cl.CallError(err, true)
			default:
				x.Results[i] = again.Results[0]
			}
		}
	}
	cl.lastVersion.Store(uint64(x.Results[len(x.Results)-1].Version))
	return nil
}

// attemptChecked is Client.attempt with the detection of lost writes and inputs.
func (cl *Client) attemptChecked(ctx context.Context, r *routing.Route, x exchange.Exchange, mode exchange.CallMode, each func() bool) error {
	w, isWrite := x.(*exchange.Write)
	covered := func(cmd replica.Command) bool { return cl.losses.Covers(cl.Kind, &cmd) }
	if !isWrite {
		return cl.attempt(ctx, r, x, mode, each)
	}
	point, detects := r.Health().Restore, slices.ContainsFunc(w.Commands, covered)
	if detects {
		if err := cl.losses.Check(point); err != nil {
			return fmt.Errorf("collections: %s %q: %w", cl.Kind.Name, cl.Name, err)
		}
	}
	if err := cl.losses.CheckInput(ctx, point, w.Commands[0].Identity); err != nil { // a write with an input is never batched
		return err
	}
	if err := cl.attempt(ctx, r, x, mode, each); err != nil || !detects {
		return err
	}
	for i := range w.Results {
		if res := &w.Results[i]; res.Problem == replica.None {
			cl.losses.Acknowledge(point, res.Version)
		}
	}
	return nil
}
