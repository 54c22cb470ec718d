package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// A client gives each write a slot and a sequence number, so that it can repeat the write at another member; see
// replica.BySlot.

// usesSlots reports whether a write gets a slot. A passive client uses no slots at a local replica, so that HTTP writes without a
// key do not count toward the limits of deduplication.
func (cl *Client) usesSlots() bool {
	r := cl.router.View().Route
	return !cl.passive || r == nil || r.Local == nil
}

// slotPool holds the deduplication slots of a client. A slot is a replica.Identity whose Sequence is the number of its latest
// command. It is safe for concurrent use.
type slotPool struct {
	// hasAbandoned reports whether abandoned or rounds is not empty. It can be read without mu.
	hasAbandoned atomic.Bool
	mu           sync.Mutex // guards the following fields
	free         []*replica.Identity
	// abandoned holds the slots whose latest command has an unknown outcome, unless a round is fencing them.
	abandoned []abandonedSlot
	rounds    []*fenceRound // in progress
}

type abandonedSlot struct {
	identity *replica.Identity
	isClaim  bool
}

// maxFenceRounds limits the rounds in progress. Each write that is abandoned within one latency can start a round. At the limit, a
// write waits for two rounds in a row, so it takes three latencies instead of two.
const maxFenceRounds = 64

// fenceRound is an attempt to fence abandoned slots.
type fenceRound struct {
	slots []abandonedSlot
	done  chan struct{} // closed when err is set
	err   error
}

// assign gives each command the next sequence number of a free slot.
func (p *slotPool) assign(commands []replica.Command) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range commands {
		o := &replica.Identity{Mode: replica.BySlot} // a new value, because a canceled call may still read the previous one
		if n := len(p.free); n > 0 {
			*o, p.free = *p.free[n-1], p.free[:n-1]
		} else {
			rand.Read(o.ID[:])
		}
		o.Sequence++
		commands[i].Identity = o
	}
}

func (p *slotPool) release(commands []replica.Command, outcomeUnknown bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range commands {
		if cmd := &commands[i]; outcomeUnknown {
			p.abandoned = append(p.abandoned, abandonedSlot{cmd.Identity, exchange.IsClaim(cmd)})
			p.hasAbandoned.Store(true)
		} else {
			p.free = append(p.free, cmd.Identity)
		}
	}
}

// A client clears the slot of a result that has at least minClearedResult bytes, if results of that size in all its busy slots
// would exceed maxSlotResults bytes. The additional command is cheap in comparison with such a result.
const (
	minClearedResult = 128 << 10
	maxSlotResults   = 2 << 20
)

// shouldClear reports whether the result of a successful write should be removed from its slot.
func (cl *Client) shouldClear(x *exchange.Write) bool {
	if len(x.Results) != 1 {
		return false
	}
	size := len(x.Results[0].Value.Data)
	return size >= minClearedResult && size*cl.writes.InFlight() > maxSlotResults
}

// clearSlot overwrites the record of a slot by sending an empty command, and then frees the slot. It does not wait. Each replica would
// otherwise keep the result, such as the previous value of a key, until the slot is reused. If the command fails, the slot is left to expire.
func (cl *Client) clearSlot(slot replica.Identity) {
	slot.Sequence++
	cl.Lifetime.TryGo(func() {
		x := &exchange.Write{Commands: []replica.Command{{Identity: &slot}}}
		if err := cl.Send(cl.Lifetime.Context, x, exchange.CallWrite); err == nil {
			cl.slots.release(x.Commands, false)
		}
	})
}

// fenceAbandoned makes sure that the commands with an unknown outcome are not applied later. It sends an empty command with
// the slot and sequence number of each, and only the first of the two takes effect. It releases the jobs that such commands
// have claimed.
func (cl *Client) fenceAbandoned(ctx context.Context) error {
	for {
		rounds, own, complete := cl.slots.addRound()
		// The round outlives the call, because under load the oldest call is always about to time out.
		if own != nil && !cl.Lifetime.TryGo(func() { cl.runFences(cl.Lifetime.Context, own) }) {
			cl.runFences(ctx, own)
		}
		for _, round := range rounds {
			if !chans.Wait(ctx, round.done) {
				return cl.awaitOnline(ctx)
			}
			if round == own && round.err != nil {
				return cl.fenceError(ctx, round.err)
			}
			complete = complete && round.err == nil
		}
		if complete {
			return nil
		}
	}
}

// addRound adds a round for the oldest abandoned slots if there are any and the limit allows it. The caller must run that round.
// addRound also returns all rounds in progress, and whether they include every slot that needs a fence.
func (p *slotPool) addRound() (rounds []*fenceRound, added *fenceRound, complete bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := min(len(p.abandoned), maxScale*maxClientCalls); n > 0 && len(p.rounds) < maxFenceRounds {
		added = &fenceRound{slots: slices.Clone(p.abandoned[:n]), done: make(chan struct{})}
		p.abandoned, p.rounds = p.abandoned[n:], append(p.rounds, added)
	}
	return slices.Clone(p.rounds), added, len(p.abandoned) == 0
}

// runFences executes a round. If it fails, all its slots are abandoned again.
func (cl *Client) runFences(ctx context.Context, round *fenceRound) {
	defer close(round.done)
	batches := slices.Collect(slices.Chunk(round.slots, maxBatchCommands))
	errs := make([]error, len(batches))
	var senders sync.WaitGroup
	for i, batch := range batches {
		senders.Go(func() { errs[i] = cl.sendFences(ctx, batch) })
	}
	senders.Wait()
	round.err = cmp.Or(errs...)
	p := &cl.slots
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rounds = slices.DeleteFunc(p.rounds, func(r *fenceRound) bool { return r == round })
	if round.err != nil {
		p.abandoned = append(p.abandoned, round.slots...)
		return
	}
	for _, s := range round.slots {
		p.free = append(p.free, s.identity)
	}
	p.hasAbandoned.Store(len(p.abandoned)+len(p.rounds) > 0)
}

// sendFences fences a batch of slots.
func (cl *Client) sendFences(ctx context.Context, batch []abandonedSlot) error {
	x := new(exchange.Write)
	for _, s := range batch {
		x.Commands = append(x.Commands, replica.Command{Identity: s.identity})
	}
	err := cl.Send(ctx, x, exchange.CallWrite)
	if err != nil && !errors.Is(err, fault.ErrResultDropped) && !errors.Is(err, groups.ErrUnsupportedByMember) { // the latter: the state was lost
		return err
	}
	for i, r := range x.Results {
		if batch[i].isClaim && r.OK {
			cl.ReleaseClaim(replica.JobRef{Key: r.Key, Token: r.Token})
		}
	}
	return nil
}

// fenceError returns the error of a write that was not sent, because the fences before it have failed with cause.
func (cl *Client) fenceError(ctx context.Context, cause error) error {
	switch done := cl.doneContext(ctx); {
	case !errors.Is(cause, groups.ErrOutcomeUnknown):
		return cause
	case done.Err() != nil:
		return cl.CallError(context.Cause(done), false)
	default:
		return cl.CallError(routing.Offline(cause), false)
	}
}

// resolveRejection finds out whether an earlier attempt has applied the commands that a member has rejected.
func (cl *Client) resolveRejection(ctx context.Context, x *exchange.Write, retry *rejectedRetry) error {
	fence := new(exchange.Write)
	for i := range x.Commands {
		fence.Commands = append(fence.Commands, replica.Command{Identity: x.Commands[i].Identity})
	}
	switch err := cl.Send(ctx, fence, exchange.CallWrite); {
	case err != nil:
		return retry
	case !fence.Results[0].Replayed || fence.Results[0].Problem == replica.Undecodable:
		return retry.rejection
	default:
		x.Results = fence.Results
		return nil
	}
}
