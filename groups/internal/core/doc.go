// Package core is the engine of a group's member: raft, and around it what a group without a coordinator needs. It
// founds histories, takes members in and lets them go, runs calls exactly once, answers strong reads, cuts the log and
// brings up members that lack what was cut, merges histories that were founded apart, and lets survivors of a lost
// majority continue.
//
// All of it is a pure state machine: events and the time go in through the methods of [Engine], and Flush says what
// there is to be done. There is no I/O but to the log, no goroutine, no clock and no lock, so package sim runs the very
// code that package host drives on real nodes. Nothing that a peer sends can make it panic or allocate without bound.
//
// # How it is made
//
// A [Replica] takes in events, and has one part for each protocol: a type with its own fields, in the file of its name.
// All parts read the settings, the time, the peers and the output (env.go), and the member's place in its history: who
// leads, who is a member, what is committed (membership.go). What another part has they reach through their field r, as
// in v.r.hellos.announce(), so each step out of a protocol shows in the text. What belongs to one history is dropped
// whole when the member leaves that (history.go).
//
// The comment at the type of a protocol says what it is for and has an example: who sends what, what is in the log, and
// what happens if a step is lost. The scripts testdata/example_*.txt play them.
//
// # The way of a command
//
// From a call on member a over the leader b until member c applies it, with the files of package host at both ends:
//
//	a   host/calls.go, mailbox.go, loop.go   the call waits in the mailbox, and comes to Submit
//	    calls.go                             Submit gives it a number in the session of a, see package calls
//	    replica.go                           Flush sends it to the leader, as wire.Forward
//	b   host/loop.go, replica.go             Receive dispatches the message
//	    leader.go                            onForward puts it in line, proposeWaiting all that waits into one entry
//	    raft.go, disk.go                     the entry is written here, and sent to the voters, as wire.Raft
//	c   gate.go                              onRaft checks the message and gives it to the raft library
//	    raft.go, disk.go                     the entry is written; once that is safe it is acknowledged
//	    log.go                               when b says that it is committed, commit hands its commands to the driver
//	    host/applier.go                      applies them
//
// On a the same entry comes back in the same way, and ends the call.
//
// # Where to read
//
//	replica.go                           the member: its parts, the order of work, which message goes where
//	env.go, membership.go, view.go       what all parts share: surroundings, place in the history, other members
//	hello.go                             what members tell each other
//	join.go, found.go, seed.go           into a first history
//	history.go                           from one history to the next, and how any of them begins
//	raft.go, gate.go, disk.go, log.go    messages and entries, on their way in and out
//	calls.go, time.go                    calls and reads come in; the group's time
//	elect.go, leader.go, lease.go        who leads, and what a leader does
//	members.go, watch.go, leave.go       who is a member, and who votes
//	policy.go, types.go, fence.go        common settings, types of commands, the end of all commands
//	snapshots.go                         how a member gets what others have cut from their logs. The steps are in
//	                                     marker.go, send.go, fetch.go, compact.go
//	merge.go, merges.go                  two histories become one, and the calls that are taken over
//	conflict.go                          two histories that must stay apart
//	recover.go, round.go, fork.go        what is left when a majority is gone
//	state.go, resume.go, offline.go      what is kept: snapshots, logs, and logs of stopped nodes
//	rest.go, direct.go                   what the driver does without the engine
//	ask.go, status.go                    what users ask and see
//	api.go, flaws.go                     types of the driver; bugs on request, for the simulator
package core
