package collections

import (
	"context"
	"io"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/ephemeral"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/traced"
)

// clientHandle provides the methods that are common to the clients of all kinds. It is embedded like a handle.
type clientHandle struct {
	baseHandle
	collection *engine.Collection
	core       client.Handle
	// leases is set for a queue and a log.
	leases jobqueue.Leaser
}

func clientHandleOf(cl *client.Client, leases jobqueue.Leaser) *clientHandle {
	core := traced.Client(cl.Collection, cl)
	if leases != nil {
		leases = traced.Leaser(cl.Collection, leases)
	}
	return &clientHandle{baseHandle{&clientBackend{core, leases}, traced.Collection(cl.Collection, cl)}, cl.Collection, core, leases}
}

// openClientHandle opens a client. It also returns a handle for the writer type of its kind, which performs the writes.
func openClientHandle(net *mosaik.Network, k engine.Kind, name string, pair, priorityPair coding.Pair, opts []Option) (*clientHandle, *handle, error) {
	cl, o, err := connect(net, k, name, pair, priorityPair, opts)
	if err != nil {
		return nil, nil, err
	}
	writer := &handle{core: traced.Collection(cl.Collection, cl)}
	if k == engine.KindMap {
		writer.ephemeral = traced.Ephemeral(cl.Collection, ephemeral.New(cl.Collection, o.Lease))
	}
	if !k.Prioritized {
		return clientHandleOf(cl, nil), writer, nil
	}
	claims := jobqueue.NewClientClaims(cl, o)
	writer.jobs = traced.Queue(cl.Collection, claims.Claimer)
	return clientHandleOf(cl, claims), writer, nil
}

// connect parses the options and opens a client.
func connect(net *mosaik.Network, k engine.Kind, name string, pair, priorityPair coding.Pair, opts []Option) (*client.Client, *engine.Config, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return nil, nil, err
	}
	if err := o.checkScopes(k, roleClient); err != nil {
		return nil, nil, err
	}
	cl, err := client.Open(net, k, &o.Config, pair, priorityPair)
	return cl, &o.Config, err
}

// Len returns the number of elements.
//
//go:noinline
func (h *clientHandle) Len(ctx context.Context) (int, error) {
	x, err := h.core.Describe(ctx, false)
	if err != nil {
		return 0, err
	}
	return x.Length, nil
}

// Resume returns the current version, and the position from which Watch delivers the later changes; see [Change.Resume].
//
//go:noinline
func (h *clientHandle) Resume(ctx context.Context) (resume, version Version, err error) {
	x, err := h.core.Describe(ctx, false)
	if err != nil {
		return 0, 0, err
	}
	return x.Resume, x.Version, nil
}

// Status returns the state of the collection on the member that the client uses. Its Group is set only if that member is
// on this node. If the client's types are incompatible with the collection, Reason reports that.
//
//go:noinline
func (h *clientHandle) Status(ctx context.Context) (Status, error) {
	s, err := h.core.Status(ctx)
	return publicStatus(s), err
}

// Declare adds the client's Go types to the collection's schema, which otherwise happens with the first write. It fails
// with [ErrTypeMismatch] if they are incompatible.
//
//go:noinline
func (h *clientHandle) Declare(ctx context.Context) error { return h.core.EnsureDeclared(ctx) }

// Export writes a consistent snapshot of the collection, as the Export of a replica does. It fails if the member fails after
// it has sent the first part.
//
//go:noinline
func (h *clientHandle) Export(ctx context.Context, w io.Writer) error { return h.core.Export(ctx, w) }

// Close closes the client, and releases the jobs that it holds. Afterwards, calls fail with [ErrClosed]. Close is
// idempotent.
//
//go:noinline
func (h *clientHandle) Close() error { return h.core.Close() }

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
//
//go:noinline
func (h *clientHandle) Connection() Connection { return Connection(h.core.Connection()) }

// ClientWhen waits for conditions of a client. Each method returns immediately if its condition holds, and fails if ctx is
// done or the client is closed.
type ClientWhen struct{ client client.Handle }

// When returns methods that wait for conditions of the client.
//
//go:noinline
func (h *clientHandle) When() *ClientWhen { return &ClientWhen{h.core} }

// Online waits until the client has a member that can reach a quorum. It fails with [ErrTypeMismatch] if the client's types
// are incompatible with the collection, and with [ErrAccessDenied] if the members reject the client.
func (w *ClientWhen) Online(ctx context.Context) error { return w.client.AwaitOnline(ctx) }

// Offline waits until the client has no member that responds and can reach a quorum. A client without calls in progress
// notices a silent member only when the connection times out.
func (w *ClientWhen) Offline(ctx context.Context) error { return w.client.AwaitOffline(ctx) }

// fetchValue reads the value of one element.
func fetchValue[V any](ctx context.Context, c client.Handle, q client.RowQuery) (out Outcome[V], err error) {
	f, err := c.Fetch(ctx, q)
	if err != nil {
		return out, err
	}
	return valueOutcome[V](f)
}

// valueOutcome decodes the value of an element that may be missing.
func valueOutcome[V any](f *client.Fetched) (out Outcome[V], err error) {
	out.Version = f.Version
	if f.Found {
		err = f.Decode(nil, nil, &out.Value)
		out.OK = err == nil
	}
	return out, err
}

// found converts the result of a read to the results of Get.
func found[V any](out Outcome[V], err error) (V, bool, error) { return out.Value, out.OK, err }

// WithStaleReads returns a context with which the reads of a client are not linearizable. They return the state of one
// member as it is, which may be behind the client's own writes and earlier reads. In return they save the member a round
// trip to the leader, and work without a quorum. Writes ignore it, and so do replica handles other than a [Log].
func WithStaleReads(ctx context.Context) context.Context {
	return context.WithValue(ctx, exchange.StaleReadsKey{}, true)
}
