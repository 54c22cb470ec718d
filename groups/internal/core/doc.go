// Package core implements the consensus engine of a group member. It wraps etcd/raft and adds what a group without a
// coordinator needs: bootstrap, membership changes, exactly-once calls, linearizable reads, log compaction and
// snapshots, merging of histories that were bootstrapped separately, and recovery from quorum loss.
//
// The engine is a pure state machine. A driver passes events and the current time to the methods of [Engine], and Flush
// returns the work to do. The engine does no I/O except on its log and has no goroutines, clocks or locks, so package
// sim runs the same code that package host runs on real nodes. No message from a peer can make it panic or allocate
// without bound.
//
// # Terms
//
// An entry is delivered when Flush has passed it to the driver, and applied when the driver has confirmed that with
// Applied. A raft index counts log entries, and a user index counts commands. A member is unjoined while it is not part
// of any history. A volatile member keeps its log in memory.
//
// # Structure
//
// A [Replica] has one component for each protocol. All components share the configuration, the time, the peers and the
// output (env.go), and the state of the current history: the leader, the members and the commit index (membership.go).
// A component reaches other components only through its field r, as in c.r.hellos.announce(), so dependencies between
// protocols are easy to find. All state that belongs to a history is dropped when the member leaves that history
// (history.go).
//
// The comment on each component explains its protocol, usually with an example that shows the messages, the log entries
// and the handling of lost messages. The scripts in testdata/example_*.txt run these examples.
//
// # Path of a command
//
// Member a submits a call, b is the leader, and c is a follower:
//
//	a   package host       queues the call in the mailbox and passes it to Submit
//	    calls.go           Submit assigns a sequence number in a's session; see package calls
//	    replica.go         Flush sends the call to the leader in a wire.Forward
//	b   replica.go         Receive dispatches the message
//	    leader.go          onForward queues the call; proposeQueued batches the queue into one entry
//	    raft.go, disk.go   the entry is written locally and sent to the other members in a wire.Raft
//	c   filter.go          onRaft validates the message and passes it to raft
//	    raft.go, disk.go   the entry is written, and acknowledged once it is durable
//	    log.go             once b reports the entry as committed, commit delivers its commands
//	    package host       applies them
//
// The entry reaches a in the same way and completes the call.
//
// # Files
//
//	replica.go                              components, order of work, message dispatch
//	env.go, membership.go, view.go          state that all components share
//	latency.go, syncmeter.go                timeouts that allow for the link and the disk
//	catchup.go, lag.go                      whether this member is current
//	hello.go                                state that members announce to each other
//	join.go, bootstrap.go, seed.go          joining or bootstrapping the first history
//	obstacles.go, known.go, retained.go     reasons not to bootstrap; the log of a removed member
//	history.go                              entering and leaving histories
//	raft.go, filter.go, disk.go, log.go     raft messages and log entries
//	redundant.go                            raft messages that need not be sent
//	early.go                                commits without the leader's confirmation
//	calls.go, time.go, token.go             calls, reads, group time and fencing tokens
//	candidacy.go                            the calls of Lead
//	election.go, leader.go                  leader election and leader state
//	confirm.go, lease.go                    read rounds and leader leases
//	confchange.go, health.go, leave.go      membership changes and failure detection
//	probe.go, settle.go                     the steps before and after a change of the voters
//	policy.go, types.go, fence.go           replicated settings, command types, fencing
//	snapshots.go                            snapshot protocol; the steps are in marker.go,
//	                                        snapshot_send.go, fetch.go, release.go and compact.go
//	compare.go                              comparing states, with compare_hash.go and compare_judge.go
//	reclaim.go                              the store's budget for logs, and purges
//	merge.go, merge_tracker.go              merging two histories
//	uptime.go, repropose.go                 whether a recovery prevails; the commands of the loser
//	screen.go, drops.go, dissolve.go        the writes that a merge drops, their number, and their copy
//	conflict.go                             histories that must not merge
//	restored*.go                            restores: old hosts, replicas in memory, different backups
//	recover.go, recovery_round.go, fork.go  recovery from quorum loss
//	state.go, resume.go, offline.go         persistent state, restarts, logs of stopped nodes
//	replay.go                               when a restarted member has recovered its state
//	quiesce.go, direct.go                   work that the driver does without the engine
//	request.go, status.go, status_types.go  administrative requests and status
//	api.go, config.go, output.go            the driver's interface: its calls, the parameters, the work after a Flush
//	bugs.go                                 injected bugs for the simulator
package core
