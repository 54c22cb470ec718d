package collections

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
)

// clientHandle provides the methods that are common to the clients of all kinds.
type clientHandle struct {
	baseHandle
	core clientCore
}

func clientHandleOf(cl *client) clientHandle { return clientHandle{baseHandleOf(cl), cl} }

// openClientHandle opens a client. It also returns a handle for the writer type of its kind, which performs the writes.
func openClientHandle(net *mosaik.Network, k kind, name string, pair, priorityPair typePair, opts []Option) (clientHandle, handle, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return clientHandle{}, handle{}, err
	}
	cl, err := openClient(net, k, &o, pair, priorityPair)
	if err != nil {
		return clientHandle{}, handle{}, err
	}
	writer := handle{baseHandle: baseHandleOf(cl), core: cl, buffers: new(sync.Pool)}
	if k.prioritized {
		writer.jobs = newClientClaimer(cl, &o)
	}
	return clientHandleOf(cl), writer, nil
}

// Len returns the number of elements.
func (h clientHandle) Len(ctx context.Context) (int, error) {
	x, err := h.core.describe(ctx, false)
	if err != nil {
		return 0, err
	}
	return x.length, nil
}

// Resume returns the current version, and the position from which Watch delivers the later changes; see [Change.Resume].
func (h clientHandle) Resume(ctx context.Context) (resume, version Version, err error) {
	x, err := h.core.describe(ctx, false)
	if err != nil {
		return 0, 0, err
	}
	return x.resume, x.version, nil
}

// Status returns the state of the collection on the member that the client uses. Its Group is set only if that member is
// on this node. If the client's types are incompatible with the collection, Reason reports that.
func (h clientHandle) Status(ctx context.Context) (Status, error) {
	x, err := h.core.describe(ctx, true)
	if err != nil || x.status == nil {
		return Status{}, err
	}
	if err := h.core.(*client).types.checkSchema(&x.schema); err != nil {
		x.status.Reason = err.Error()
	}
	return *x.status, nil
}

// Declare adds the client's Go types to the collection's schema, which otherwise happens with the first write. It fails
// with [ErrTypeMismatch] if they are incompatible.
func (h clientHandle) Declare(ctx context.Context) error { return h.core.ensureDeclared(ctx) }

// Export writes a consistent snapshot of the collection, as the Export of a replica does. It fails if the member fails after
// it has sent the first part.
func (h clientHandle) Export(ctx context.Context, w io.Writer) error { return h.core.export(ctx, w) }

// Close closes the client, and releases the jobs that it holds. Afterwards, calls fail with [ErrClosed]. Close is
// idempotent.
func (h clientHandle) Close() error { return h.core.close() }

// Connection describes how a client reaches its collection.
type Connection struct {
	// Online reports whether the client has a member that responds and can reach a quorum. If not, Reason describes why.
	Online bool
	Reason string
	// Member is the node that the client uses, or zero if it has none. Local reports whether that is the client's own node.
	Member mosaik.PeerID
	Local  bool
}

// Connection returns the current state of the client. It does not use the network.
func (h clientHandle) Connection() Connection { return h.core.connection() }

// connection implements clientCore.
func (cl *client) connection() (c Connection) {
	v := cl.router.View()
	if cl.lifetime.Err() != nil {
		return Connection{Reason: "the client is closed"}
	}
	c.Online = v.Online()
	if !c.Online {
		c.Reason = cl.router.Problem(v).Error()
	}
	switch r := v.Route; {
	case r == nil:
	case r.Local != nil:
		c.Member, c.Local = cl.instance.node.ID(), true
	default:
		c.Member = r.Session.Peer()
	}
	return c
}

// ClientWhen waits for conditions of a client. Each method returns immediately if its condition holds, and fails if ctx is
// done or the client is closed.
type ClientWhen struct{ client clientCore }

// When returns methods that wait for conditions of the client.
func (h clientHandle) When() *ClientWhen { return &ClientWhen{h.core} }

// Online waits until the client has a member that can reach a quorum. It fails with [ErrTypeMismatch] if the client's types
// are incompatible with the collection, with [ErrAccessDenied] if the members reject the client, and with
// [ErrClientsUnsupported] if they do not serve clients.
func (w *ClientWhen) Online(ctx context.Context) error {
	cl := w.client.(*client)
	for {
		v, err := cl.awaitView(ctx, "online", func(v *routing.View) bool { return v.Online() || v.Final })
		if err != nil {
			return err
		}
		if !v.Online() {
			return fmt.Errorf("collections: %s %q: %w", cl.kind.name, cl.name, cl.router.Problem(v))
		}
		if err := cl.prepare(ctx); !errors.Is(err, groups.ErrOffline) || ctx.Err() != nil {
			return err
		}
	}
}

// Offline waits until the client has no member that responds and can reach a quorum. A client without calls in progress
// notices a silent member only when the connection times out.
func (w *ClientWhen) Offline(ctx context.Context) error {
	_, err := w.client.(*client).awaitView(ctx, "offline", func(v *routing.View) bool { return !v.Online() })
	return err
}

// awaitView waits until the client's view meets a condition. what describes the condition in errors.
func (cl *client) awaitView(ctx context.Context, what string, ok func(*routing.View) bool) (*routing.View, error) {
	v, err := cl.router.AwaitView(ctx, ok)
	if err != nil {
		err = fmt.Errorf("collections: %s %q: wait until %s: %w", cl.kind.name, cl.name, what, err)
	}
	return v, err
}

// fetchValue reads the value of one element.
func fetchValue[V any](ctx context.Context, c clientCore, q rowQuery) (out Outcome[V], err error) {
	f, err := c.fetch(ctx, q)
	out.Version = f.version
	if err == nil {
		out.OK, err = f.decode(nil, nil, &out.Value)
	}
	return out, err
}

// found converts the result of a read to the results of Get.
func found[V any](out Outcome[V], err error) (V, bool, error) { return out.Value, out.OK, err }
