package wire

import "math"

// Level is sent in the first ping of a link. This release ignores the level of a peer, but v0.14 omits fields of its messages for
// a peer with a lower level.
const Level = 7

// Condition is a set of flags that describe the sender of a Hello. Receivers ignore unknown bits.
//
// Some flags only announce an ability that every supported release has. They are still sent, because v0.14 checks them.
type Condition uint64

const (
	ConditionPresent    Condition = 1 << iota // always set, so that a condition is never zero
	Closing                                   // the sender is shutting down but remains a member
	Stalled                                   // the sender's disk does not confirm writes
	WantsVote                                 // the sender wants to vote although its log is volatile
	DetectsConflicts                          // the sender's release sets Protected and understands MergeOrder
	Protected                                 // the sender's history is on disk and was bootstrapped by a quorum
	TakesOlderSnapshots                       // the sender can install a snapshot from before its addition
	HasWall                                   // the hello has the field Wall, and the sender understands AdvanceTime
	Stranded                                  // the sender is a non-voter in memory that has lost all voters of its history
	DiskFull                                  // the sender's store is below its reserve of free space, or see MemoryFull
	HasZone                                   // the hello has the field Zone
	ComparesStates                            // the sender can hash its state, and understands the messages in compare.go
	DetectsRestores                           // the sender's release sets InMemory, and does not merge a restored history with an old one
	InMemory                                  // no member of the sender's history has a durable log
	HasBackup                                 // the hello has the field Backup
	HadBackup                                 // when the sender started, its store had the backup from which its history has started
	KnowsHistory                              // the sender is unjoined, and knows that the group has a history on disk, possibly under another ID
	Provisional                               // the sender's history was bootstrapped without some seeds or expected members, which have not joined it yet
	DefersCompaction                          // a snapshot for a new observer does not make the sender compact its log early
	SkipsLog                                  // the sender never votes, and accepts a snapshot instead of a large log
	SettlesVoters                             // as the leader, the sender follows a change to an odd number of voters with an empty entry
	HasDelays                                 // bits 32 to 39 hold the sender's Delays
	Lagging                                   // the sender stays behind the other voters
	Blocked                                   // the sender leads, but too many of the voters that it reaches have stalled disks
	MemoryFull                                // the sender has set DiskFull only because its memory is full
	StateReleased                             // the sender has released its state, and needs a snapshot instead of the entries after its log
	ClaimsBootstrap                           // the sender is unjoined, and is about to bootstrap a history
	CommitsEarly                              // the sender understands Stored, Raft.Stored and ReadIndex.Term
	WantsEarlyCommit                          // the sender allows announcements for forwarded calls and on disk
	HasUptime                                 // the hello has the field Uptime, and a recovery can prevail in the sender's merges
	CountsDrops                               // the hello has Gone.Dropped, and the sender understands Audit and keeps compacted histories on disk
	SnapshotsFail                             // the sender's snapshots keep failing
)

// The flags that describe the sender's calls of Lead follow the Delays.
const (
	ReportsWork Condition = 1 << (40 + iota) // the sender sets the following flags, because some member has called Lead
	Candidate                                // the sender waits in Lead, or runs a function that is not stuck
	Working                                  // the sender runs the function of Lead
	WorkFailed                               // that function has recently failed
)

// The flags for merges with a service.
const (
	PrefersProtected Condition = 1 << (44 + iota) // in the sender's merges, a Protected history wins against an unrelated one that is not
	ProtectsNothing                               // the sender's history is Protected, but has applied no writes yet, so it has no such priority
)

// The flags for conflicts and old copies. v0.14 sets none of them.
const (
	KeepsApart         Condition = 1 << (46 + iota) // the sender's release sets the following flags, and understands Hello.Progress
	MergesUnasked                                   // the sender's history merges without an order, even if both histories have writes
	HasWrites                                       // the sender's history has, or may have, writes that the receiver's history lacks
	NoWrites                                        // it is known to have none
	Yielded                                         // the sender's history serves no calls, because of another history
	HasProgress                                     // the hello has the field Progress
	HoldsYourLog                                    // the sender's log is known to have the last entry that the receiver has committed
	LacksYourLog                                    // it is known to lack that entry
	WroteSinceRecovery                              // the sender's history has accepted commands after the recovery of either history
)

const votersShift = 56

// VoterCount returns the bits that tell another history how many voters the sender's history has.
func VoterCount(n int) Condition { return Condition(min(n, math.MaxUint8)) << votersShift }

// Voters decodes the result of VoterCount.
func (c Condition) Voters() int { return int(c >> votersShift) }
