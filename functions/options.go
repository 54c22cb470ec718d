package functions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/tickets"
)

// Option configures a handler or a caller. Each side ignores the other side's options, so that a [Def] can contain
// both.
type Option func(*options) error

type options struct {
	concurrency, queue int
	idempotent         bool
	nearest            bool
	avoidRejecting     bool
	hedge              time.Duration
	timeout            time.Duration
	serving, calling   admission.Policy // the allowed callers and the allowed handlers
	details            []detailCodec
}

// Default values of options.
const (
	defaultConcurrency = 1024
	defaultQueue       = 1024
	defaultTimeout     = 30 * time.Second
)

func applyOptions(opts []Option) (*options, error) {
	o := &options{concurrency: defaultConcurrency, queue: defaultQueue, timeout: defaultTimeout}
	for _, opt := range opts {
		if err := opt(o); err != nil {
			return nil, err
		}
	}
	if o.hedge > 0 && !o.idempotent {
		return nil, errors.New("functions: Hedge requires Idempotent")
	}
	return o, nil
}

// withDefaultTimeout returns a cancelable copy of ctx, with the configured timeout if ctx has no deadline.
func (o *options) withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, o.timeout)
}

// Concurrency limits the number of calls that a handler runs concurrently. The default is 1024. Further calls are
// queued; see [Queue].
func Concurrency(n int) Option {
	return func(o *options) error {
		if n < 1 {
			return fmt.Errorf("functions: Concurrency: %d is less than 1", n)
		}
		o.concurrency = n
		return nil
	}
}

// Queue limits the number of queued calls at a handler. The default is 1024. The handler serves the callers in
// round-robin order. If the queue is full, it rejects the newest call of the caller with the most queued calls. That
// caller retries with another handler, or with the same handler after a backoff.
//
// Newer calls overtake a queued call that is unlikely to finish before its deadline. If other nodes serve the function,
// a streaming call leaves the queue after about 0.5 s, and its caller retries.
func Queue(n int) Option {
	return func(o *options) error {
		if n < 0 {
			return fmt.Errorf("functions: Queue: %d is less than 0", n)
		}
		o.queue = n
		return nil
	}
}

// Idempotent declares that the function may safely run more than once for one call. Callers then retry calls whose
// outcome is unknown.
func Idempotent() Option {
	return func(o *options) error {
		o.idempotent = true
		return nil
	}
}

// Hedge makes a caller also send the call to a second handler if the first has not responded after the given delay. The
// first response wins, and the other attempt is canceled. The function must be [Idempotent]. The delay is at least one
// and a half round trips to the nearer of the two handlers, so that distance alone does not duplicate every call.
func Hedge(after time.Duration) Option {
	return func(o *options) error {
		o.hedge = max(after, time.Microsecond)
		return nil
	}
}

// Timeout sets the timeout of calls whose context has no deadline. The default is 30 s. Like a deadline, it
// includes the transfer of the request and the response, which takes 8 s per megabyte at 1 Mbit/s.
func Timeout(d time.Duration) Option {
	return func(o *options) error {
		if d <= 0 {
			return fmt.Errorf("functions: Timeout: %v is not positive", d)
		}
		o.timeout = d
		return nil
	}
}

// AvoidRejecting makes a caller also avoid a handler that keeps returning codes such as [NotFound] or [Unauthenticated] while
// its peers succeed. By default, such a handler gets up to an equal share of the calls, so that a cache can fill itself.
//
// The callers of a function on one node share their observations, so the option applies to all of them while this caller is
// open. It has no effect on [Nearest] and [Caller.All].
func AvoidRejecting() Option {
	return func(o *options) error {
		o.avoidRejecting = true
		return nil
	}
}

// Nearest makes a caller choose the handler with the shortest round-trip time, regardless of its load. The caller still
// avoids a handler that fails much more often than the others, but canceled calls and codes such as [NotFound] do not count.
func Nearest() Option {
	return func(o *options) error {
		o.nearest = true
		return nil
	}
}

// Tagged restricts a caller to handlers on nodes that have all of the tags.
func Tagged(tags ...string) Option {
	return Require(func(p discovery.PeerInfo) bool {
		return !slices.ContainsFunc(tags, func(t string) bool { return !p.HasTag(t) })
	})
}

// Require restricts a caller to handlers on nodes for which accept returns true. accept is called when the catalog
// changes, and must not block. [Allow] is the corresponding option for handlers.
func Require(accept func(discovery.PeerInfo) bool) Option {
	return func(o *options) error {
		o.calling.Require = append(o.calling.Require, accept)
		return nil
	}
}

// Allow makes a handler reject callers for which accept returns false. accept is called for each call, and must not
// block.
func Allow(accept func(discovery.PeerInfo) bool) Option {
	return func(o *options) error {
		o.serving.Require = append(o.serving.Require, accept)
		return nil
	}
}

// RequireTicket makes handlers and callers accept only peers that have a ticket which the validator accepts. If the
// option is repeated, all validators must accept. [RequireCallerTicket] applies to handlers only.
func RequireTicket(v tickets.Validator) Option {
	return func(o *options) error {
		o.calling.Validators = append(o.calling.Validators, v)
		o.serving.Validators = append(o.serving.Validators, v)
		return nil
	}
}

// RequireCallerTicket makes a handler accept only callers with a ticket that the validator accepts.
func RequireCallerTicket(v tickets.Validator) Option {
	return func(o *options) error {
		o.serving.Validators = append(o.serving.Validators, v)
		return nil
	}
}
