// Package functions provides typed remote procedure calls (RPC) that are addressed by function name. A node serves a
// function, and any node of the network can call it without an address or a broker.
//
//	_, err := functions.Serve(net, "greet", func(ctx context.Context, name string) (string, error) {
//		return "hello " + name, nil
//	})
//
//	greet, err := functions.NewCaller[string, string](net, "greet") // on any node
//	...
//	text, err := greet.Call(ctx, "world")
//
// If several nodes serve a function, calls are load-balanced across them by response time and load. Callers avoid a
// handler that fails much more often than the others. Timeouts count as failures, and so do the codes [Unknown],
// [DeadlineExceeded], [ResourceExhausted], [Unimplemented], [Internal], [Unavailable] and [DataLoss]. Canceled calls
// count only if other handlers succeed at the same time, and other codes only with [AvoidRejecting]. The deadline
// and the cancellation of the caller's context propagate to the function.
//
// A call runs at most once: it is retried on another node only if the function was certainly not called. If a handler
// received the call but the response was lost, the error wraps [ErrOutcomeUnknown]. Calls of an [Idempotent] function
// are retried in that case too.
//
// # Limits
//
// A request, a response and an item of a stream may each have up to [MaxBytes] when encoded. One node may have 16,384
// calls in flight to another node, with 128 MiB of requests in total. A handler's node rejects new calls from a peer
// while 64 MiB of responses to that peer are unsent, and closes the link if the peer reads nothing for 10 s. On a node with a
// memory limit, the requests of all peers also share an eighth of that limit, and their unsent responses a sixteenth. Callers
// retry these rejections until their deadline.
//
// If a function is served again with a different response type, the new handler rejects a caller as busy while a call
// to the previous handler, such as a stream, is still running on the same link.
//
// The manual is docs/guide/functions.md in the repository.
package functions
