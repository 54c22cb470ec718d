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
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Handler is a function that this node serves.
type Handler struct {
	name  string
	inner *engine.Handler
}

// Serve serves a function under a name. All nodes of the network can call it at once, so everything that it
// uses must be ready. A node can serve one function with a name; several nodes can serve the same one, and
// callers choose between them.
//
// fn is called concurrently, see [Concurrency]. Its context ends when the caller's does, when the connection
// to the caller is lost, and with Close. If fn panics, the caller gets an error with the code [Internal].
func Serve[Q, R any](net *mosaik.Network, name string, fn func(ctx context.Context, q Q) (R, error), opts ...Option) (*Handler, error) {
	answers, err := codec.For[R]()
	if err != nil {
		return nil, fmt.Errorf("functions: %q: the answer: %w", name, err)
	}
	return serve(net, name, typeText(answers), opts, func(ctx context.Context, _ *engine.Call, q Q) ([]byte, error) {
		r, err := fn(ctx, q)
		if err != nil {
			return nil, err
		}
		return encode(answers, &r)
	})
}

// ServeStream serves a function that answers with a stream of items, see [Serve]. send blocks while the
// caller has not read enough earlier items. It fails when the caller cancels or is not allowed any more, see [Allow];
// fn should then return.
// send may be called concurrently, until fn returns.
func ServeStream[Q, R any](net *mosaik.Network, name string, fn func(ctx context.Context, q Q, send func(R) error) error, opts ...Option) (*Handler, error) {
	answers, err := codec.For[R]()
	if err != nil {
		return nil, fmt.Errorf("functions: %q: the items: %w", name, err)
	}
	return serve(net, name, streamMark+typeText(answers), opts, func(ctx context.Context, c *engine.Call, q Q) ([]byte, error) {
		items := sender{call: c, turn: make(chan struct{}, 1)}
		defer items.end()
		return nil, fn(ctx, q, func(r R) error {
			b, err := encode(answers, &r)
			if err != nil {
				return err
			}
			return items.send(b)
		})
	})
}

// sender sends the items of a call one after the other while the function runs.
type sender struct {
	call  *engine.Call
	turn  chan struct{} // holds an element while an item is sent; guards ended
	ended bool
}

func (s *sender) send(item []byte) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if s.ended {
		return errors.New("functions: the function has returned")
	}
	err := s.call.Send(item)
	if r, ok := errors.AsType[*engine.Refusal](err); ok {
		return Errorf(PermissionDenied, "%v", r)
	}
	return err
}

func (s *sender) end() {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	s.ended = true
}

// encode returns an encoded answer or item, which is never nil.
func encode[R any](c codec.Codec[R], r *R) ([]byte, error) {
	b, err := c.Append(make([]byte, 0, 128), r)
	if err == nil {
		if long := checkSize("answer", b); long != nil {
			err = Errorf(ResourceExhausted, "%v", long)
		}
	}
	return b, err
}

// MaxBytes is the maximum size of an encoded request, answer or item of a stream.
const MaxBytes = 4 << 20

func checkSize(what string, encoded []byte) error {
	if len(encoded) > MaxBytes {
		return sizeError(fmt.Sprintf("the %s has %d bytes, at most %d are allowed", what, len(encoded), MaxBytes))
	}
	return nil
}

// sizeError is [ErrTooLarge] with the sizes.
type sizeError string

func (e sizeError) Error() string      { return string(e) }
func (sizeError) Is(target error) bool { return target == ErrTooLarge }

func serve[Q any](net *mosaik.Network, name, response string, opts []Option, fn func(context.Context, *engine.Call, Q) ([]byte, error)) (*Handler, error) {
	o, err := collect(opts)
	if err != nil {
		return nil, err
	}
	if name, err = cleaned(net, name); err != nil {
		return nil, err
	}
	requests, err := codec.For[Q]()
	if err != nil {
		return nil, fmt.Errorf("functions: %q: the request: %w", name, err)
	}
	svc, err := service(net)
	if err != nil {
		return nil, err
	}
	h, err := svc.Serve(engine.HandlerConfig{
		Function: idOf(name), Name: name, Request: typeText(requests), Response: response,
		Concurrency: o.concurrency, Queue: o.queue, Policy: o.serving, Stream: strings.HasPrefix(response, streamMark),
		Resolve: func(request, wanted string) (any, error) {
			if err := checkAnswer(response, wanted); err != nil {
				return nil, err
			}
			d, err := decoder(requests, request)
			if err != nil {
				return nil, fmt.Errorf("the request: %w", err)
			}
			return d, nil
		},
		Serve: func(ctx context.Context, c *engine.Call) ([]byte, *wire.Failure) {
			var q Q
			if err := c.Types().(codec.Decoder[Q]).Decode(c.Body(), &q); err != nil {
				return nil, o.failure(Errorf(InvalidArgument, "the request cannot be read: %w", err))
			}
			answer, err := fn(ctx, c, q)
			if err != nil {
				return nil, o.failure(err)
			}
			return answer, nil
		},
	})
	if err != nil {
		if err = openError(err); err != ErrClosed {
			err = fmt.Errorf("functions: %q: %w", name, err)
		}
		return nil, err
	}
	return &Handler{name, h}, nil
}

// cleaned returns the name of a function, however it was written. It fails if that is empty.
func cleaned(net *mosaik.Network, name string) (string, error) {
	clean := input.Text(name)
	if clean == "" {
		return "", errors.New("functions: the name is empty")
	}
	input.WarnIfNormalized(node.Of(net).Logger, "function", name, clean)
	return clean, nil
}

// service returns the engine that carries the calls of a node.
func service(net *mosaik.Network) (*engine.Service, error) {
	svc, err := node.Attach(node.Of(net), "functions", engine.Start)
	return svc, openError(err)
}

// From returns the caller's entry in the catalog, given the context of a function. The result is false for
// other contexts, and if the catalog does not have the caller yet.
func From(ctx context.Context) (discovery.PeerInfo, bool) {
	if c := engine.CallOf(ctx); c != nil {
		return c.Caller()
	}
	return discovery.PeerInfo{}, false
}

// HandlerStats are the counters of a handler since it was opened.
type HandlerStats struct {
	Served  uint64 // calls with an answer
	Failed  uint64 // calls that ended with an error, panics included
	Refused uint64 // calls that were rejected: the function did not run
	Running int    // current number of running calls
	Waiting int    // current number of waiting calls
}

// Stats returns the counters of the handler.
func (h *Handler) Stats() HandlerStats { return HandlerStats(h.inner.Stats()) }

// HandlerStatus is the state of a handler.
type HandlerStatus struct {
	Name    string
	Stats   HandlerStats
	Refused map[discovery.PeerID]error // callers that were rejected last because they are not allowed, and why; at most 1000
}

// Status returns the state of the handler.
func (h *Handler) Status() HandlerStatus {
	return HandlerStatus{Name: h.name, Stats: h.Stats(), Refused: h.inner.Refusals()}
}

// Close withdraws the function. Waiting calls are rejected, and their callers choose other handlers. Close
// waits for running calls. It is idempotent.
func (h *Handler) Close() error { return h.CloseWithin(context.Background()) }

// CloseWithin is Close, but cancels the context of running calls when ctx ends. It still waits for them to
// return.
func (h *Handler) CloseWithin(ctx context.Context) error {
	h.inner.Close(ctx)
	return nil
}
