// Package collections provides replicated data structures. Each node that opens a collection holds a full replica:
// reads are local, and writes are replicated to all nodes.
//
//	prices, err := collections.NewMap[string, int](net, "prices")
//	...
//	defer prices.Close()
//	_, err = prices.Put(ctx, "BTC", 64000) // returns once a quorum has stored the write and this node has applied it
//	price, ok := prices.Get("BTC")         // reads the local replica
//
// [Map], [Set], [Vec], [Cell], [Once] and [PriorityQueue] each have a writer type and a read-only type. A PriorityQueue
// also serves as a job queue with at-least-once delivery. [Lock] is a distributed lock with leases and fencing tokens,
// and [KeyedLock] holds one such lock per key. [Log] is a sequence of events that may be larger than memory, with cursors
// and worker groups. Each kind also has a client type, such as [MapClient], which holds no replica and sends its
// operations to a member.
//
// Each collection is a Raft group (see package groups) and has the guarantees of a group. An acknowledged write is
// preserved as long as a quorum of the voters survives. By default up to five writers vote; readers and observers do
// not. Each write is applied exactly once, in the same order on all nodes. The error of a failed write wraps
// [ErrNotApplied] or [ErrOutcomeUnknown].
//
// Reads reflect the writes that this node has applied. They include all of the node's own writes, but may lag behind
// the writes of other nodes. After Strong returns, reads reflect every write that was committed before the call. All
// readers on a node share the returned values, so do not modify their slices, maps or pointers.
//
// See docs/collections.md, docs/clients.md, docs/jobs.md, docs/locks.md and docs/log.md for the manual.
package collections
