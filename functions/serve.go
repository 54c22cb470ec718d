package functions

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/engine"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Handler is a function that this node serves.
type Handler struct {
	name  string
	inner *engine.Handler
}

// Serve serves fn under a name. Any node of the network can call it immediately, so everything that fn uses must be
// ready. A node can serve only one function per name. If several nodes serve the same name, callers choose between
// them.
//
// fn is called concurrently; see [Concurrency]. Its context is canceled when the caller's context is done, when the
// connection to the caller is lost, or when a shutdown times out; see [Handler.CloseWithin]. If fn panics, the caller
// receives an error with the code [Internal].
func Serve[Q, R any](net *mosaik.Network, name string, fn func(ctx context.Context, q Q) (R, error), opts ...Option) (*Handler, error) {
	responses, err := codec.For[R]()
	if err != nil {
		return nil, fmt.Errorf("functions: %q: response type: %w", name, err)
	}
	return serve(net, name, typeString(responses), opts, func(ctx context.Context, _ *engine.Call, q Q) ([]byte, error) {
		r, err := fn(ctx, q)
		if err != nil {
			return nil, err
		}
		return encodeResponse(responses, &r)
	})
}

// ServeStream is like [Serve], for a function that responds with a stream of items. send blocks while about 1 MiB of
// items has not been consumed by the caller, or up to 16 MiB on a long link. It fails if the caller cancels the call or is no longer allowed (see
// [Allow]), and fn should then return. send may be called concurrently until fn returns.
func ServeStream[Q, R any](net *mosaik.Network, name string, fn func(ctx context.Context, q Q, send func(R) error) error, opts ...Option) (*Handler, error) {
	responses, err := codec.For[R]()
	if err != nil {
		return nil, fmt.Errorf("functions: %q: item type: %w", name, err)
	}
	return serve(net, name, streamPrefix+typeString(responses), opts, func(ctx context.Context, c *engine.Call, q Q) ([]byte, error) {
		items := itemSender{call: c, lock: make(chan struct{}, 1)}
		defer items.close()
		return nil, fn(ctx, q, func(r R) error {
			b, err := encodeResponse(responses, &r)
			if err != nil {
				return err
			}
			return items.send(b)
		})
	})
}

// itemSender serializes the sends of a streaming function, and rejects sends after the function has returned.
type itemSender struct {
	call   *engine.Call
	lock   chan struct{} // capacity 1; a lock that is held during a send and guards closed
	closed bool
}

func (s *itemSender) send(item []byte) error {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	if s.closed {
		return errors.New("functions: the function has returned")
	}
	err := s.call.Send(item)
	if r, ok := errors.AsType[*engine.Refusal](err); ok {
		return Errorf(PermissionDenied, "%v", r)
	}
	return err
}

func (s *itemSender) close() {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	s.closed = true
}

// encodeResponse encodes a response or an item. On success the result is not nil.
func encodeResponse[R any](c codec.Codec[R], r *R) ([]byte, error) {
	b, err := c.Append(make([]byte, 0, 128), r)
	if err == nil {
		if tooLarge := checkSize("response", b); tooLarge != nil {
			err = Errorf(ResourceExhausted, "%v", tooLarge)
		}
	}
	return b, err
}

// MaxBytes is the maximum size of an encoded request, response or stream item.
const MaxBytes = 4 << 20

const _ = uint(sizelimit.Max-MaxBytes) + uint(MaxBytes-sizelimit.Max) // the limits must be equal

func checkSize(what string, encoded []byte) error {
	if len(encoded) > MaxBytes {
		return sizeError(fmt.Sprintf("the %s has %d bytes; the limit is %d", what, len(encoded), MaxBytes))
	}
	return nil
}

// sizeError is an [ErrTooLarge] whose message includes the sizes.
type sizeError string

func (e sizeError) Error() string      { return string(e) }
func (sizeError) Is(target error) bool { return target == ErrTooLarge }

func serve[Q any](net *mosaik.Network, name, response string, opts []Option, fn func(context.Context, *engine.Call, Q) ([]byte, error)) (*Handler, error) {
	o, err := applyOptions(opts)
	if err != nil {
		return nil, err
	}
	if name, err = normalizeName(name); err != nil {
		return nil, err
	}
	requests, err := codec.For[Q]()
	if err != nil {
		return nil, fmt.Errorf("functions: %q: request type: %w", name, err)
	}
	return startHandler(net, name, o, engine.HandlerConfig{
		Request: typeString(requests), Response: response, Stream: strings.HasPrefix(response, streamPrefix),
		Resolve: func(request, wanted string) (any, error) {
			if err := checkResponseType(response, wanted); err != nil {
				return nil, err
			}
			d, err := decoderFor(requests, request)
			if err != nil {
				return nil, fmt.Errorf("the request: %w", err)
			}
			return d, nil
		},
		Serve: func(ctx context.Context, c *engine.Call) ([]byte, *wire.Failure) {
			var q Q
			if err := c.Types().(codec.Decoder[Q]).Decode(c.Body(), &q); err != nil {
				return nil, o.encodeError(Errorf(InvalidArgument, "cannot decode the request: %w", err))
			}
			body, err := fn(ctx, c, q)
			if err != nil {
				return nil, o.encodeError(err)
			}
			return body, nil
		},
	})
}

// startHandler completes cfg with a normalized name and the options, and starts serving the function.
func startHandler(net *mosaik.Network, name string, o *options, cfg engine.HandlerConfig) (*Handler, error) {
	svc, err := attachService(net)
	if err != nil {
		return nil, err
	}
	cfg.Function, cfg.Name = idOf(name), name
	cfg.Concurrency, cfg.Queue, cfg.Policy = o.concurrency, o.queue, o.serving
	h, err := svc.Serve(cfg)
	if err != nil {
		if err = openError(err); err != ErrClosed {
			err = fmt.Errorf("functions: %q: %w", name, err)
		}
		return nil, err
	}
	return &Handler{name, h}, nil
}

// normalizeName returns the normalized name of a function. It fails if the result is empty.
func normalizeName(name string) (string, error) {
	clean := input.Text(name)
	if clean == "" {
		return "", errors.New("functions: the name is empty")
	}
	return clean, nil
}

// attachService returns the functions service of a node, and starts it if necessary.
func attachService(net *mosaik.Network) (*engine.Service, error) {
	svc, err := node.Attach(node.Of(net), "functions", engine.Start)
	return svc, openError(err)
}

// From returns the catalog's entry for the caller, given the context of a running function. It returns false for any
// other context, or if the caller is not in the catalog yet.
func From(ctx context.Context) (discovery.PeerInfo, bool) {
	if c := engine.CallOf(ctx); c != nil {
		return c.Caller()
	}
	return discovery.PeerInfo{}, false
}

// HandlerStats holds the counters of a handler since it was created.
type HandlerStats struct {
	Served  uint64 // calls that returned a response
	Failed  uint64 // calls that returned an error or panicked
	Refused uint64 // calls that were rejected without running the function
	Running int    // current number of running calls
	Waiting int    // current number of queued calls
}

// Stats returns the counters of the handler.
func (h *Handler) Stats() HandlerStats { return HandlerStats(h.inner.Stats()) }

// HandlerStatus is the state of a handler.
type HandlerStatus struct {
	Name  string
	Stats HandlerStats
	// Refused holds the reason for each caller whose latest call was rejected because the caller is not allowed. It has
	// at most 1000 entries.
	Refused map[discovery.PeerID]error
}

// Status returns the state of the handler.
func (h *Handler) Status() HandlerStatus {
	return HandlerStatus{Name: h.name, Stats: h.Stats(), Refused: h.inner.Refusals()}
}

// Close withdraws the function and waits for the running calls. Queued calls are rejected, and their callers retry with
// other handlers. Use [Handler.CloseWithin] if a streaming call may be endless. A function that closes its own handler
// must do so in a new goroutine. Close is idempotent.
//
// Close has no time limit, even after the node has closed. At shutdown, call only [mosaik.Network.Close], which also
// withdraws the function and returns even if a call is blocked. If the calls must return before the node closes, call
// CloseWithin first, which also cancels them.
func (h *Handler) Close() error { return h.CloseWithin(context.Background()) }

// CloseWithin is like Close, but cancels the running calls when ctx is done. It still waits for them to return.
//
// The caller of a canceled call receives [ErrOutcomeUnknown], as after a crash, even if a streaming function returns nil.
// It still receives a unary response, and an error that the cancellation cannot explain, such as one with the code [NotFound].
func (h *Handler) CloseWithin(ctx context.Context) error {
	h.inner.Close(ctx)
	return nil
}
