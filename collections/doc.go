// Package collections provides replicated data structures: maps, sets, lists, cells, job queues, locks and logs. All
// nodes of a network that open the same kind and name share one collection.
//
//	prices, err := collections.NewMap[string, int](net, "prices")
//	...
//	defer prices.Close()
//	_, err = prices.Put(ctx, "BTC", 64000) // returns once a quorum has stored the write and this node has applied it
//	price, ok := prices.Get("BTC")         // reads the local replica
//
// With these defaults, the data is in memory and lasts until the last process exits. See the section "Options for
// production" for durable data.
//
// # Kinds
//
//   - [Map] holds values by key, and [Set] holds distinct elements. Both are sorted, and their entries can have a [TTL].
//   - [Vec] is a list.
//   - [Cell] holds one value, and [Once] holds a value whose first write wins.
//   - [PriorityQueue] holds entries by priority. It is also a job queue with at-least-once delivery.
//   - [Lock] is a distributed lock with leases and fencing tokens, and [KeyedLock] holds one such lock per key.
//   - [Log] is a sequence of events that may be larger than memory.
//
// # Writer, reader or client
//
// A process uses a collection through a handle, which has one of three roles:
//
//	role     constructor    replica   vote   reads                         writes
//	writer   NewMap         full      yes    local, possibly stale         yes
//	reader   NewMapReader   full      no     local, possibly stale         no
//	client   NewMapClient   none      no     at a member, linearizable     yes
//
// Use a writer on the long-lived servers that store the collection. Only a writer bootstraps a collection, and by default
// up to five writers vote. Use a reader in a process that needs fast reads and does not write. Use a client in all other
// processes, such as workers and commands: it needs no memory for the data, fetches nothing at startup and fails over
// between members. A process that needs local reads and writes, but must not count toward the quorum, opens a writer with
// [Observer]. Locks and logs have no reader.
//
// A writer embeds its reader, so it also has the methods that are listed under the reader type. For example, a [Map]
// has [MapReader.All] and [MapReader.Watch].
//
// A definition, such as [DefineMap], keeps the name, the types and the options in one place for all roles:
//
//	var Prices = collections.DefineMap[string, int]("prices", collections.ExpectMembers(3))
//
//	prices, err := Prices.Writer(net) // on three servers
//	prices, err := Prices.Client(net) // in all other processes
//
// # Options for production
//
//   - [ExpectMembers] sets the number of writers, more than half of which must be present to bootstrap the collection.
//     [mosaik.WithMembers] sets it for all collections of a node. Several hosts need a number or the complete list of peers.
//   - [mosaik.WithStorage] and [mosaik.WithKeyFile] keep the replicas and the identity of a node across restarts.
//   - [mosaik.WithReach] lets nodes on different hosts discover each other.
//   - [mosaik.WithSecret] keeps other nodes out of the network. [WithSecret] and [RequireTicket] restrict one collection.
//     They are part of its id, so a later change takes extra steps; see [CreatedWith].
//   - [Quota] limits the size of a collection, which every replica holds in memory. [Bounded] limits the length of a
//     queue or a list, and [KeepBytes] and [KeepFor] set the retention of a log.
//
// Each of three servers then opens a durable map like this:
//
//	store, err := pebble.Open("/var/lib/shop/store") // package groups/logstore/pebble
//	...
//	net, err := mosaik.New(ctx, "shop", mosaik.WithReach(mosaik.LAN), mosaik.WithSecret(secret),
//		mosaik.WithStorage(store), mosaik.WithKeyFile("/var/lib/shop/node.key"))
//	...
//	stock, err := collections.NewMap[string, int](net, "stock", collections.ExpectMembers(3), collections.Quota(512<<20))
//
// # Writes and their errors
//
// Each collection is a Raft group and has the guarantees of package [groups]. An acknowledged write is preserved as long
// as a quorum of the voters survives. Each write is applied exactly once, in the same order on all nodes. Most writes
// return an [Outcome]. [Map.Update], [Map.Tx] and [Map.Apply] change values without losing concurrent writes.
//
// Constructors do not wait for other nodes, but a write waits until the collection is online. The error of a failed write
// wraps [ErrNotApplied] if the write had no effect, and [ErrOutcomeUnknown] if it may have been applied. To make a
// repetition safe in the second case, give the write an identity: [Step] in a handler, and [WithIdempotencyKey] or
// [WithSequence] in a producer.
//
// # Reads
//
// The reads of a writer or a reader reflect the writes that this node has applied. They include all of the node's own
// writes, but may lag behind the writes of other nodes. After [MapReader.Strong] returns, reads reflect every write that
// was committed before the call. The caller owns the returned values and may modify them, unless the handle has the option
// [ShareValues]. The reads of a client are linearizable, unless their context comes from [WithStaleReads].
//
// The first reads of a new replica wait for its data, for up to ten seconds; see [groups.Group.Query].
//
// [MapReader.Watch] yields the current entries and then each [Change]. [MapReader.WatchPrefix] watches only the keys
// with a prefix.
//
// # Contexts
//
// These functions return a context instead of an option. It affects only the calls to which you pass it:
//
//   - [Step], [WithIdempotencyKey], [WithSequence] and [WithSequenceAfter] give a write an identity.
//   - [WithStaleReads] lets a client read without a quorum.
//   - [WithReady] makes a watch report when it has caught up.
//
// # Jobs
//
// Use package [github.com/mosaik-go/mosaik/jobs] for a job queue. It has a small API for queues with string keys and
// integer priorities. A job runs again if its worker crashes, so give each write of a handler a [Step].
//
// Open a [PriorityQueue] directly for other types of keys or priorities, for local reads, or for transactions.
// [PriorityQueue.Enqueue] adds a [JobSpec], and [PriorityQueue.RunPool] runs a handler for each [Job] with the settings
// of a [Pool]. A job whose handler fails is retried according to the queue's [JobPolicy]; a handler can also return
// [Permanent] or [Snooze].
//
// [PriorityQueue.SetSchedule] stores a schedule, for which the queue itself enqueues a job at each tick. Use
// [PriorityQueue.RunPeriodic] only if your program must compute the job for each tick.
//
// # Locks
//
// [Lock.Acquire] returns a [Lease], which is renewed until it is released or lost. Stop working when [Lease.Done] is
// closed, and pass [Lease.Token] to the protected resource, so that it can reject earlier holders.
//
// # Ephemeral entries
//
// [Map.PutEphemeral] creates an entry that is removed when its [Lease] ends, for example because its process has crashed.
// [Map.UpdateEphemeral] changes its value.
// Together with a prefix watch, it provides service discovery.
//
// # Logs
//
// [Log.Append] adds items and returns their offsets as a [Span]. [Log.Read] and [Log.Tail] start at a [Position]:
// [Oldest], [Next], [AtOffset] or [AtTime]. A [Cursor] stores the position of one reader in the log, and [Workers] share
// the items among many processes.
//
// # Manual
//
// The manual is in the directory docs of the repository. Start with docs/guide/collections.md.
package collections
