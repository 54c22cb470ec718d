package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// Handle is the untyped interface of a *Client; see engine.Handle.
type Handle interface {
	engine.Handle
	Prepare(context.Context) error
	Describe(ctx context.Context, withStatus bool) (*exchange.Summary, error)
	Status(context.Context) (exchange.Status, error)
	EnsureDeclared(context.Context) error
	Connection() Connection
	AwaitOnline(context.Context) error
	AwaitOffline(context.Context) error
	WithProgressTimeout(context.Context, time.Duration) (context.Context, context.CancelFunc)
	QuorumSilence() (_ time.Duration, known bool)

	// Fetch reads one element. The result is never nil.
	Fetch(context.Context, RowQuery) (*Fetched, error)

	// FetchKeys reads the elements of a table with the given keys from one state. Each key is a pointer, as in RowQuery.
	FetchKeys(ctx context.Context, keys []any) ([]Fetched, error)

	// Pages reads pages and calls add for their elements, until add returns false, the elements end, or next returns false
	// after a page. It returns the last page without its items. f is valid only until add returns.
	Pages(ctx context.Context, r PageRequest, add func(position int, f *Fetched) bool, next func() bool) (Page, error)

	// Changes is watch with an error. Unless follow is set, it returns when it has caught up.
	Changes(ctx context.Context, from groups.Index, follow bool, yield func(*engine.Event) bool) error

	// KeyChanges is Changes for a key or a prefix. It calls caughtUp with each position up to which it has delivered all changes.
	KeyChanges(ctx context.Context, key any, prefix bool, from groups.Index, follow bool, yield func(*engine.Event) bool, caughtUp func(groups.Index) bool) error

	// WriteAtIf executes an operation on a list if the element at its index equals old. Otherwise OK is false and value
	// receives the existing element.
	WriteAtIf(ctx context.Context, old any, r engine.Request, value any) (engine.Outcome, error)

	// PushIf is WriteIf for a push.
	PushIf(ctx context.Context, old any, r engine.Request, value any) (engine.Outcome, error)

	CompletedJobs(ctx context.Context, cursor string, limit int) ([]exchange.JobStatus, Page, error)
	Policy(context.Context) (replica.Policy, error)
	// Skip uses up the idempotency key of ctx for a write that has no effect. OK reports whether an earlier write with that key was
	// applied, and value then receives the value that it replaced or removed.
	Skip(ctx context.Context, value any) (engine.Outcome, error)
}

// update implements engine.Handle. It declares the types first, because it decodes the row before it writes.

func (cl *Client) Update(ctx context.Context, key any, e engine.UpdateFunc) (engine.Outcome, error) {
	if err := cl.EnsureDeclared(ctx); err != nil {
		return engine.Outcome{}, err
	}
	return cl.Collection.Update(ctx, key, e)
}

// PushIf implements Handle.
func (cl *Client) PushIf(ctx context.Context, old any, r engine.Request, value any) (out engine.Outcome, err error) {
	res, version, err := cl.ApplyIf(ctx, old, r)
	switch {
	case err != nil:
		return out, err
	case res.Problem == replica.QueueFull:
		return engine.Outcome{Evicted: true}, engine.RejectPush(ctx, cl.Backend)
	}
	cl.Coder.DecodeResult(res, value)
	return engine.Outcome{OK: !res.Conflicted(), Version: version, Evicted: res.Evicted(), EvictedKey: cl.Coder.EvictedKey(res), Duplicate: res.Replayed}, nil
}

// WriteAtIf implements Handle. The rows of a list have no keys to check, so the command requires that the whole list is
// unchanged since the element was read.
func (cl *Client) WriteAtIf(ctx context.Context, old any, r engine.Request, value any) (engine.Outcome, error) {
	if err := cl.EnsureDeclared(ctx); err != nil {
		return engine.Outcome{}, err
	}
	expected, err := cl.EncodeExpected(ctx, &r, old)
	if err != nil {
		return engine.Outcome{}, err
	}
	op, err := cl.PrepareRequest(ctx, &r)
	if err != nil {
		return engine.Outcome{}, err
	}
	id, err := cl.WriteID(ctx)
	if err != nil {
		return engine.Outcome{}, err
	}
	identity := id.Identity(&replica.Command{If: []replica.Check{{Value: &expected}}, Do: []replica.Op{op}}, 0)
	isStep := engine.IsStep(ctx)
	if identity != nil {
		identity.Tentative = true
	}
	for conflicts := 1; ; conflicts++ {
		x := &exchange.ReadRow{Selector: exchange.RowByIndex, Index: r.Index}
		if err := cl.Perform(ctx, x, exchange.CallRead); err != nil {
			return engine.Outcome{}, err
		}
		cmd := cl.Coder.Command(op)
		cmd.Since, cmd.History, cmd.V3, cmd.Identity = x.Since, x.History, true, identity
		switch matches := x.Found && cl.Types.Equals(x.Type, x.Row.Value.Data, string(expected)); {
		case isStep && (matches || !writeid.IsTentative(ctx)):
			identity.Echo = matches && op.Act == replica.Replace
			if !matches {
				cmd.Do = []replica.Op{replica.ListOp(replica.Peek, r.Index, "")}
			}
		case !matches:
			if engine.IdentifiesItem(ctx) {
				if first, err := cl.Recorded(ctx, identity, groups.Strong); err != nil || first != nil {
					engine.NoteDuplicate(ctx, identity)
					return engine.Outcome{OK: err == nil, Version: x.Version, Duplicate: err == nil}, err
				}
			} else if identity != nil && !writeid.IsTentative(ctx) { // the repetitions must not write either, unless an earlier attempt has written
				res, version, err := cl.Apply(ctx, replica.Command{Identity: identity})
				if err != nil || res.OK {
					return engine.OutcomeOf(res, version), err
				}
			}
			cl.Coder.DecodeResult(new(x.Result()), value)
			return engine.Outcome{Version: x.Version}, nil
		}
		if cmd.Do[0].Act == replica.Replace && cl.Types.HasMessages() {
			if cmd.Do[0].Value, err = cl.Types.Preserve(x.Type, x.Row.Value.Data, op.Value); err != nil {
				return engine.Outcome{}, err
			}
		}
		if res, version, err := cl.Apply(ctx, cmd); err != nil || !res.Conflicted() || res.Replayed {
			if isStep {
				cl.Coder.DecodeResult(res, value)
			}
			out := engine.OutcomeOf(res, version)
			out.OK = out.OK || out.Duplicate && engine.IdentifiesItem(ctx)
			return out, err
		}
		cl.Sleep(ctx, engine.ConflictBackoff.Delay(conflicts, rand.Float64())) // the next call reports a canceled context
	}
}

// Now returns the client's estimate of the group's time in Unix nanoseconds.
func (cl *Client) Now() int64 {
	r := cl.router.View().Route
	if r != nil && r.Local != nil {
		return r.Local.(HostedReplica).Now()
	}
	if r != nil {
		if h := r.Health(); h.Time != 0 {
			return h.Time + int64(time.Since(h.Received))
		}
	}
	return time.Now().UnixNano()
}

// Connection implements Handle.
func (cl *Client) Connection() (c Connection) {
	v := cl.router.View()
	if cl.Lifetime.Context.Err() != nil {
		return Connection{Reason: "the client is closed"}
	}
	c.Online = v.Online()
	if !c.Online {
		c.Reason = cl.router.Problem(v).Error()
	}
	switch r := v.Route; {
	case r == nil:
	case r.Local != nil:
		c.Member, c.Local = cl.Local.Node.ID(), true
	default:
		c.Member = r.Session.Peer()
	}
	return c
}

// QuorumSilence implements Handle.
func (cl *Client) QuorumSilence() (time.Duration, bool) {
	if r := cl.router.View().Route; r != nil && r.Local != nil {
		return r.Local.(HostedReplica).QuorumSilence()
	}
	return 0, false
}

// Status implements Handle.
func (cl *Client) Status(ctx context.Context) (exchange.Status, error) {
	x, err := cl.Describe(ctx, true)
	if err != nil || x.Status == nil {
		return exchange.Status{}, err
	}
	if err := cl.Types.CheckSchema(&x.Schema); err != nil {
		x.Status.Reason = err.Error()
	}
	x.Status.AddNote(cl.Types.Skipped.Note())
	return *x.Status, nil
}

// AwaitOnline implements Handle.
func (cl *Client) AwaitOnline(ctx context.Context) error {
	for {
		v, err := cl.awaitView(ctx, "online", func(v *routing.View) bool { return v.Online() || v.Final })
		if err != nil {
			return err
		}
		if !v.Online() {
			return fmt.Errorf("collections: %s %q: %w", cl.Kind.Name, cl.Name, cl.router.Problem(v))
		}
		if err := cl.Prepare(ctx); !errors.Is(err, groups.ErrOffline) || ctx.Err() != nil {
			return err
		}
	}
}

// AwaitOffline implements Handle.
func (cl *Client) AwaitOffline(ctx context.Context) error {
	_, err := cl.awaitView(ctx, "offline", func(v *routing.View) bool { return !v.Online() })
	return err
}

// awaitView waits until the client's view meets a condition. what describes the condition in errors.
func (cl *Client) awaitView(ctx context.Context, what string, ok func(*routing.View) bool) (*routing.View, error) {
	v, err := cl.router.AwaitView(ctx, ok)
	if err != nil {
		err = fmt.Errorf("collections: %s %q: wait until %s: %w", cl.Kind.Name, cl.Name, what, err)
	}
	return v, err
}

// skipKey is the key that the command of Skip checks. It is unlikely to exist, so that the recorded result has no value. It is
// stored in that result and must not change.
const skipKey = "\xff\xff\xff\xff"

// Skip implements Handle.
func (cl *Client) Skip(ctx context.Context, value any) (engine.Outcome, error) {
	id, err := cl.WriteID(ctx)
	if err != nil {
		return engine.Outcome{}, err
	}
	cmd := replica.Command{If: []replica.Check{{Key: skipKey, Value: new(replica.Text)}, {Key: skipKey}}} // The checks contradict each other.
	cmd.Identity = id.Identity(&cmd, 0)
	if cmd.Identity != nil && cmd.Identity.Step != nil { // the command stands for a write of any shape
		cmd.Identity.Digest = 0
	}
	res, version, err := cl.Apply(ctx, cmd)
	if err != nil {
		return engine.Outcome{}, err
	}
	first := engine.Outcome{OK: res.Problem == replica.None || res.Problem == replica.Duplicate, Version: version, Evicted: res.Evicted()}
	if first.OK {
		cl.Coder.DecodeResult(res, value)
	}
	return first, nil
}

// Connection mirrors the type of package collections, which documents the fields.
type Connection struct {
	Online bool
	Reason string
	Member mosaik.PeerID
	Local  bool
}
