package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/tracing"
)

// Call is a call at the handler's node.
type Call struct {
	port   port
	number uint64
	caller id.PeerID
	ctx    lazy        // ends with the caller's deadline, its cancellation or the link
	nested bool        // a function of this node makes the call, see Handler.drain
	unwait func() bool // stops the function that runs at the end of ctx while the call waits

	size    int // bytes of the request
	missing int // bytes of it that have not arrived; owned by the goroutine that reads the link
	body    []byte
	binding *binding
	types   any // result of HandlerConfig.Resolve
	handler *Handler

	parent  *tracing.Parent // the caller's trace context; nil if there is none
	arrived time.Time       // set if parent is

	credit credit
	sent   uint64     // bytes of sent items, as of itemSize
	latest *remainder // unsent rest of the latest item; nil if there is none

	expelled atomic.Pointer[Refusal] // why the caller is not allowed any more; ends a stream
}

// port is the connection to a caller.
type port interface {
	// send sends a frame with the beginning of message. It blocks while the link's buffer is full, until ctx
	// ends. If it returns a remainder, no other message of the call may be sent before that is gone.
	send(ctx context.Context, f wire.Frame, message []byte) (*remainder, error)
	// full reports whether too many answers wait for the caller to read them. Its calls are then rejected.
	full() bool
	// forget releases the resources of a call that has ended.
	forget(c *Call)
}

// open creates the call's context. A timeout of zero is no limit.
func (c *Call) open(timeout time.Duration) {
	c.ctx.Context = (*root)(c)
	if timeout > 0 {
		c.ctx.until = time.Now().Add(timeout)
	}
}

func (c *Call) cancel() { c.ctx.end() }

// root is the parent of a call's context. It holds the call for CallOf and never ends.
type root Call

type rootKey struct{}

func (*root) Deadline() (time.Time, bool) { return time.Time{}, false }
func (*root) Done() <-chan struct{}       { return nil }
func (*root) Err() error                  { return nil }
func (r *root) Value(key any) any {
	if key == (rootKey{}) {
		return (*Call)(r)
	}
	return nil
}

// CallOf returns the call that ctx belongs to, or nil.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(rootKey{}).(*Call)
	return c
}

// refuse rejects a call: its function does not run.
func (c *Call) refuse(o wire.Outcome, code link.Code, why string) { c.end(nil, refusal(o, code, why)) }

// end sends the answer or the failure and releases the call. It blocks while the link's buffer is full; a
// link whose peer does not read is closed after a while.
func (c *Call) end(answer []byte, failure *wire.Failure) {
	if c.idle() != nil && failure == nil {
		failure = &wire.Failure{Code: codeCanceled, Text: "the call has ended before its latest item was sent"}
	}
	f := wire.Frame{Kind: wire.KindReply, Call: c.number}
	if failure != nil {
		f.Kind, f.Failure, answer = wire.KindFail, *failure, nil
	} else if answer == nil {
		f.Kind = wire.KindEnd
	}
	if c.handler != nil {
		f.Load = c.handler.load()
	}
	_, _ = c.port.send(context.Background(), f, answer) // if it fails the link has ended, and the caller knows
	c.port.forget(c)
	c.cancel()
}

// Body returns the request.
func (c *Call) Body() []byte { return c.body }

// Types returns the result of HandlerConfig.Resolve.
func (c *Call) Types() any { return c.types }

// Caller returns the caller's entry in the catalog, if there is one.
func (c *Call) Caller() (discovery.PeerInfo, bool) { return c.handler.svc.peer(c.caller) }

// window is the maximum size of unconsumed items of a stream, in bytes.
const window = 1 << 20

// Send sends an item of a stream. It blocks while the window is full. The error is a *Refusal if the caller is
// not allowed any more.
func (c *Call) Send(item []byte) error {
	if err := c.credit.wait(&c.ctx, c.sent); err != nil {
		return err
	}
	if err := c.idle(); err != nil {
		return err
	}
	if err := c.handler.recheck(&c.ctx, c.caller); err != nil {
		return err
	}
	c.sent += itemSize(item)
	var err error
	c.latest, err = c.port.send(&c.ctx, wire.Frame{Kind: wire.KindItem, Call: c.number}, item)
	return err
}

// itemSize returns the bytes that an item takes of the window.
func itemSize(item []byte) uint64 { return uint64(len(item)) + 64 }

// idle waits until the latest item is sent as a whole.
func (c *Call) idle() error {
	if c.latest == nil {
		return nil
	}
	select {
	case <-c.latest.gone:
		c.latest = nil
		return nil
	case <-c.ctx.Done():
		c.latest.drop()
		return context.Cause(&c.ctx)
	}
}

// credit counts the bytes of items that the caller has consumed.
type credit struct {
	mu      sync.Mutex // guards the following fields
	taken   uint64
	changed chan struct{}
}

func (c *credit) raise(to uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if to > c.taken {
		c.taken = to
		if c.changed != nil {
			close(c.changed)
			c.changed = nil
		}
	}
}

// wait blocks while a full window is not consumed.
func (c *credit) wait(ctx context.Context, sent uint64) error {
	for {
		c.mu.Lock()
		if c.taken >= sent || sent-c.taken < window {
			c.mu.Unlock()
			return ctx.Err()
		}
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
