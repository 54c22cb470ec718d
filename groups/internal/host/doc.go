// Package host drives the groups of a node. For each group it passes events from a mailbox to the consensus engine,
// sends the engine's messages over the bonds of package bond, applies committed commands to the state machine, and
// responds to callers.
//
//	callers, links, ticker, store -> mailbox -> loop -> engine
//	                                              |-> messages to other members
//	                                              |-> responses, events, State
//	                                              |-> applyQueue -> applier -> state machine
//
// # Goroutines
//
// A group has two roles, and at most one goroutine in each role:
//
//   - The loop calls the engine. It runs while the mailbox is not empty.
//   - The applier calls the state machine. It runs while the apply queue is not empty, so a slow state machine cannot
//     delay leader election.
//
// The loop must not call the store or the application, or take a mutex that is held during such a call. The exception is
// the engine's log, for which there is a [watchdog].
//
// An idle group has no goroutine, and a busy group borrows them from the node's worker pool. When the mailbox is empty
// and no applier is running, the loop's goroutine becomes the applier. It becomes the loop again if the engine needs
// the applied index immediately. Without this reuse, the driver executes a quarter more instructions per call.
// Goroutines switch roles only in workAsLoop and workAsApplier.
//
// The receiver of a method shows where the method runs:
//
//	*loop                       on the loop, which owns the fields of loop
//	*applier, *applierCall      on the applier, which owns the fields of applier
//	*Group                      on any goroutine; methods ending in Locked require Group.mu
//	*directReads, *idleState    like *Group
//	*roles, *supervisor         like *Group
//	*leadCalls, *Replay         like *Group
//	*Tracer                     on the loop; hasLocal and the exported methods like *Group
//	*watchdog, *mergeCopies     like *Group
//	*leaver, *groupStore        on any goroutine, unless the method states otherwise
//	*tickGate                   on the loop and on the node's ticker
//	*mailbox, *window           with Group.mu held
//	*applyQueue, *batch         with Group.mu held; the loop owns a batch once it has drained it
//	*Service                    on any goroutine; runTicker and balance on the node's ticker
//	transferDriver              on the goroutines of package transfer and on the loop
//
// [State] is immutable, so any goroutine may read it. A method of Group that takes a State also accepts an outdated
// State.
//
// # Files
//
//	service.go                  the groups of a node: configuration and joining
//	group.go, close.go          the life cycle of a group
//	leave.go, remove.go         leaving, and removing other members
//	mailbox.go, window.go       the engine's input queue, and the limit on calls in flight
//	lead.go                     the calls of Lead, and the wait for their functions
//	overload.go                 calls with deadlines under overload
//	loop.go, batching.go        the event loop
//	roles.go                    the goroutines of the loop and of the applier
//	applier.go, runs.go         the apply queue and the applier; batches for a state machine that flushes
//	statemachine.go             the state machine interface, its panics and its slow calls
//	workers.go, timer.go        the worker pool, and the timer for the engine's deadlines
//	calls.go, direct.go         calls and strong reads
//	progress.go                 the applied index, and the callers that wait for it
//	directory.go, peers.go      the catalog for the mesh, and events from the mesh
//	ticker.go, watchdog.go      ticks, and the detection of a blocked loop
//	quiesce.go, parking.go      idle groups
//	contact.go                  the latest contact with a quorum
//	balance.go                  leader balancing
//	state.go, reasons.go        status, and the reasons why a group is offline
//	replay.go                   the wait of queries after a restart
//	ready.go, lag.go            readiness, and the reasons why a member stays behind
//	obstacles.go, seeds.go      reasons not to bootstrap a group
//	rollcall.go, namesakes.go   the requests to the peers before a bootstrap
//	absent.go                   the absent peers that may have the group
//	events.go, isolation.go     events and log messages
//	history.go, conflict.go     merges, quorum loss and administrative requests
//	savedcopy.go, dropped.go    the copies from before merges, and the report of dropped writes
//	temporarycopy.go            the copy that covers a merge without dropped writes
//	policy.go, types.go         replicated settings; command types
//	predecessor.go              the earlier group whose state a group takes over
//	snapshots.go                the connection to package transfer
//	compare.go                  comparisons of states; compare_report.go has their messages
//	storage.go, note.go         the log and the group's note in the store; scratch.go has its temporary files
//	inventory.go, offline.go    stored groups that are not joined; stores of stopped nodes
//	unjoined.go                 how the status and backups report those groups
//	nameclash.go, normalize.go  groups with similar names and different IDs
//	metrics.go, trace.go        metrics and spans
//	capture.go, mark.go         states for a backup of several groups
//	markedstate.go, spill.go    reading such a state, and moving it to the disk
//	hold.go, lastbackup.go      holds on the leader; the time of the last backup
//	time.go, clockwatch.go      group time, and changes of the wall clock
//	storekeeper.go, budget.go   the disk space that the logs of a store share
//	space.go, scrub.go          writes on a full disk; verification of stored files
package host
