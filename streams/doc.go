// Package streams provides typed publish/subscribe between the nodes of a network. A node produces a stream, and any
// node, including the same one, consumes it. Producers and consumers find each other by the name of the stream.
//
//	prices, err := streams.Produce[Price](net)            // on one node
//	err = prices.Send(ctx, Price{"ETH", 1834})            // waits for the first consumer
//
//	feed, err := streams.Consume[Price](net)              // on other nodes, before or after
//	for p := range feed.All(ctx) { … }
//
// # Guarantees
//
//   - A consumer receives the items of one producer in the order in which they were sent, each at most once. Under
//     [KeepLatest], order holds only per key, and a reconnect repeats the latest item of each key.
//   - Loss is reported. Items are numbered, so a consumer learns how many items it missed and why (see [OnGap]). The
//     producer counts the dropped items of each consumer (see [Channel]). A consumer that is unreachable for the whole
//     life of a producer may get no report, and some counts are only bounds (see [Gap]).
//   - The default policy applies backpressure instead of dropping items: [Producer.Send] waits for the slowest
//     consumer, even if it has paused, and the other consumers advance at its pace. Use [OnLag] if recent items matter
//     more than completeness, or [StallTimeout] to disconnect a consumer that consumes nothing.
//   - A slow consumer does not slow down other streams or other traffic on its connection.
//   - All queues are bounded (see [BufferSize]).
//
// There are no acknowledgments: [Producer.Send] returns when the item is queued, not when a consumer has received it. A
// consumer misses the items that are sent while it is disconnected, except for the items in the producer's [History].
// They are reported as a gap when it reconnects.
//
// # Implementation
//
// An item is encoded once, regardless of the number of consumers, and is discarded immediately if no consumer wants it.
// Flow control is credit-based: a producer sends only as much as the consumer has granted. The backlog of a slow
// consumer therefore builds up in the producer's queue, where the lag policy applies, and not in the connection. All
// subscriptions of one node to another node share one link, which serves them in round-robin order.
package streams
