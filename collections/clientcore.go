package collections

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// clientCore is the untyped interface of a *client; see core.
type clientCore interface {
	core
	prepare(context.Context) error
	describe(ctx context.Context, withStatus bool) (*summary, error)
	ensureDeclared(context.Context) error
	connection() Connection

	// fetch reads one element. The result is never nil.
	fetch(context.Context, rowQuery) (*fetched, error)

	// pages reads pages and calls add for their elements, until add returns false, the elements end, or next returns false
	// after a page. It returns the last page without its items.
	pages(ctx context.Context, r pageRequest, add func(position int, f *fetched) bool, next func() bool) (Page[empty], error)

	// changes is watch with an error. Unless follow is set, it returns when it has caught up.
	changes(ctx context.Context, from Version, follow bool, yield func(*event) bool) error

	// writeAtIf executes an operation on a list if the element at its index equals old. Otherwise OK is false and value
	// receives the existing element.
	writeAtIf(ctx context.Context, old any, r request, value any) (Outcome[empty], error)

	// pushIf is writeIf for a push.
	pushIf(ctx context.Context, old any, r request, value any) (Outcome[empty], error)

	// takeLease claims a job that decode accepts. It returns nil if no job is ready within wait.
	takeLease(ctx context.Context, lease, wait time.Duration, decode func(*row) bool) (*leasedJob, error)

	completedJobs(ctx context.Context, cursor string, limit int) (Page[JobStatus], error)
	policy(context.Context) (JobPolicy, error)
}

// update implements core. It declares the types first, because it decodes the row before it writes.

func (cl *client) update(ctx context.Context, key any, e updateFunc) (Outcome[empty], error) {
	if err := cl.ensureDeclared(ctx); err != nil {
		return Outcome[empty]{}, err
	}
	return cl.collection.update(ctx, key, e)
}

// pushIf implements clientCore.
func (cl *client) pushIf(ctx context.Context, old any, r request, value any) (out Outcome[empty], err error) {
	res, version, err := cl.applyIf(ctx, old, r)
	switch {
	case err != nil:
		return out, err
	case res.Problem == replica.QueueFull:
		return Outcome[empty]{Evicted: true}, notApplied(ErrQueueFull)
	}
	cl.decodeResult(res, value)
	return Outcome[empty]{OK: !res.Conflicted(), Version: version, Evicted: res.Evicted, Duplicate: res.Replayed}, nil
}

// writeAtIf implements clientCore. The rows of a list have no keys to check, so the command requires that the whole list is
// unchanged since the element was read.
func (cl *client) writeAtIf(ctx context.Context, old any, r request, value any) (Outcome[empty], error) {
	if err := cl.ensureDeclared(ctx); err != nil {
		return Outcome[empty]{}, err
	}
	op, err := cl.encodeRequest(&r)
	if err != nil {
		return Outcome[empty]{}, err
	}
	expected, err := cl.encodeValue(old)
	if err != nil {
		return Outcome[empty]{}, err
	}
	id, err := cl.writeID(ctx)
	if err != nil {
		return Outcome[empty]{}, err
	}
	identity := id.identity(&replica.Command{If: []replica.Check{{Value: &expected}}, Do: []replica.Op{op}}, 0)
	if identity != nil {
		identity.Tentative = true
	}
	for conflicts := 1; ; conflicts++ {
		x := &rowExchange{selector: rowByIndex, index: r.index}
		if err := cl.perform(ctx, x, callRead); err != nil {
			return Outcome[empty]{}, err
		}
		cmd := cl.command(op)
		cmd.Since, cmd.History, cmd.V3, cmd.Identity = x.since, x.history, true, identity
		if !x.found || !cl.types.equals(x.typ, x.row.Value.Data, string(expected)) {
			if identifiesItem(ctx) {
				if first, err := cl.recorded(ctx, identity, groups.Strong); err != nil || first != nil {
					noteDuplicate(ctx, identity)
					return Outcome[empty]{OK: err == nil, Version: x.version, Duplicate: err == nil}, err
				}
			} else if identity != nil { // the repetitions must not write either, unless an earlier attempt has written
				res, version, err := cl.apply(ctx, replica.Command{Identity: identity})
				if err != nil || res.OK {
					return res.outcome(version), err
				}
			}
			cl.decodeResult(new(x.result()), value)
			return Outcome[empty]{Version: x.version}, nil
		}
		if res, version, err := cl.apply(ctx, cmd); err != nil || !res.Conflicted() {
			out := res.outcome(version)
			out.OK = out.OK || out.Duplicate && identifiesItem(ctx)
			return out, err
		}
		cl.sleep(ctx, conflictBackoff.Delay(conflicts, rand.Float64())) // the next call reports a canceled context
	}
}

// now returns the client's estimate of the group's time in Unix nanoseconds.
func (cl *client) now() int64 {
	r := cl.router.View().Route
	if r != nil && r.Local != nil {
		return r.Local.(*clientHost).owner.now()
	}
	if r != nil {
		if h := r.Health(); h.Time != 0 {
			return h.Time + int64(time.Since(h.Received))
		}
	}
	return time.Now().UnixNano()
}
