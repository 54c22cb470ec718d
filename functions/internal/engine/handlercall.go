package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/policy/flow"
)

// Call is the handler's state of a call.
type Call struct {
	port       port
	number     uint64
	caller     id.PeerID
	ctx        lazyContext // canceled by the caller's deadline, its cancellation or the loss of the link
	nested     bool        // the caller is a handler running on this node; see Handler.drain
	stopExpiry func() bool // stops the AfterFunc that expires a waiting call; nil if it never waited
	queued     *queueTimes // nil if the call never waited or has no deadline

	size    int // size of the request in bytes
	missing int // bytes of the request that have not arrived; owned by the link's reader
	body    []byte
	binding *binding
	types   any // result of HandlerConfig.Resolve
	handler *Handler

	parent  *tracing.Parent // the caller's trace context; nil if there is none
	arrived time.Time       // set only if parent is sampled

	credit     credit
	sent       uint64     // total of sent bytes, as counted by itemSize
	unsentItem *remainder // unsent part of the most recent item; nil if there is none

	revoked     atomic.Pointer[Refusal] // why the caller is no longer allowed; stops a stream
	interrupted atomic.Bool             // a shutdown has canceled the call
}

// port is the handler's connection to a caller.
type port interface {
	// send sends a frame with the first part of message. It blocks while the link's buffer is full, until ctx is done.
	// If it returns a remainder, no other message of the call may be sent until the remainder is done.
	send(ctx context.Context, f wire.Frame, message []byte) (*remainder, error)
	// full reports whether the caller has too many unsent responses. Its new calls are then rejected.
	full() bool
	// forget releases the resources of a completed call.
	forget(c *Call)
}

// initContext initializes the call's context. A zero timeout means no deadline.
func (c *Call) initContext(timeout time.Duration) {
	c.ctx.Context = (*callContext)(c)
	if timeout > 0 {
		c.ctx.deadline = time.Now().Add(timeout)
	}
}

func (c *Call) cancel() { c.ctx.cancel() }

// callContext is the parent of a call's context. It provides the call to CallOf and is never canceled.
type callContext Call

type callKey struct{}

func (*callContext) Deadline() (time.Time, bool) { return time.Time{}, false }
func (*callContext) Done() <-chan struct{}       { return nil }
func (*callContext) Err() error                  { return nil }
func (c *callContext) Value(key any) any {
	if key == (callKey{}) {
		return (*Call)(c)
	}
	return nil
}

// CallOf returns the call that ctx belongs to, or nil.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// reject rejects a call without running its function.
func (c *Call) reject(o wire.Outcome, code link.Code, reason string) {
	c.respond(nil, newRejection(o, code, reason))
}

// respond sends the response or the failure, and releases the call. It blocks while the link's buffer is full, which is
// bounded because the link is closed if the peer does not read.
func (c *Call) respond(body []byte, failure *wire.Failure) {
	if c.flushItem() != nil && failure == nil {
		failure = &wire.Failure{Code: codeCanceled, Text: "the call was canceled before its last item was sent"}
	}
	f := wire.Frame{Kind: wire.KindReply, Call: c.number}
	if failure != nil {
		f.Kind, f.Failure, body = wire.KindFail, *failure, nil
	} else if body == nil {
		f.Kind = wire.KindEnd
	}
	if c.handler != nil {
		f.Load = c.handler.load()
	}
	// an error means that the link is closed, which the caller notices
	_, _ = c.port.send(context.Background(), f, body)
	c.port.forget(c)
	c.cancel()
}

// Body returns the request.
func (c *Call) Body() []byte { return c.body }

// Types returns the result of HandlerConfig.Resolve.
func (c *Call) Types() any { return c.types }

// Caller returns the caller's entry in the catalog, if there is one.
func (c *Call) Caller() (discovery.PeerInfo, bool) { return c.handler.svc.peer(c.caller) }

// streamWindow is the size of the items that a stream may send beyond the caller's credit, in bytes. A distant caller enlarges
// the window with credit for items that it has not consumed yet.
const streamWindow = flow.Base

// Send sends an item of a stream. It blocks while the window is full. The error is a *Refusal if the caller is no
// longer allowed.
func (c *Call) Send(item []byte) error {
	if err := c.credit.wait(&c.ctx, c.sent); err != nil {
		return err
	}
	if err := c.flushItem(); err != nil {
		return err
	}
	if err := c.handler.reauthorize(&c.ctx, c.caller); err != nil {
		return err
	}
	c.sent += itemSize(item)
	var err error
	c.unsentItem, err = c.port.send(&c.ctx, wire.Frame{Kind: wire.KindItem, Call: c.number}, item)
	return err
}

// itemSize returns the number of bytes that an item counts for in the window.
func itemSize(item []byte) uint64 { return uint64(len(item)) + 64 }

// flushItem blocks until the most recent item has been sent completely.
func (c *Call) flushItem() error {
	if c.unsentItem == nil {
		return nil
	}
	select {
	case <-c.unsentItem.done:
	case <-c.ctx.Done():
	}
	dropped := c.unsentItem.drop() // both channels may be ready, whether or not the item was sent
	if dropped {
		return context.Cause(&c.ctx)
	}
	c.unsentItem = nil
	return nil
}

// credit tracks the total of item bytes that the caller has consumed.
type credit struct {
	mu       sync.Mutex // guards the following fields
	consumed uint64
	changed  chan struct{}
}

func (c *credit) raise(to uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if to > c.consumed {
		c.consumed = to
		if c.changed != nil {
			close(c.changed)
			c.changed = nil
		}
	}
}

// wait blocks while a full window of the sent bytes is unconsumed.
func (c *credit) wait(ctx context.Context, sent uint64) error {
	for {
		c.mu.Lock()
		if c.consumed >= sent || sent-c.consumed < streamWindow {
			c.mu.Unlock()
			return ctx.Err()
		}
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		changed := c.changed
		c.mu.Unlock()
		if !chans.Wait(ctx, changed) {
			return context.Cause(ctx)
		}
	}
}
