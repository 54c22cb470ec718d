package wire

import "math"

// Condition is a set of flags that describe the sender of a Hello. Receivers ignore unknown bits. New flags belong in
// [Flags]: v0.15 sets the bits that have no name here.
type Condition uint64

const (
	ConditionPresent Condition = 1 << iota // always set, so that a condition is never zero
	Closing                                // the sender is shutting down but remains a member
	Stalled                                // the sender's disk does not confirm writes
	WantsVote                              // the sender wants to vote although its log is volatile
	_
	Protected // the sender's history is on disk and was bootstrapped by a quorum
	_
	HasWall        // the hello has the field Wall, and the sender understands AdvanceTime
	Stranded       // the sender is a non-voter in memory that has lost all voters of its history
	DiskFull       // the sender's store is below its reserve of free space, or see MemoryFull
	HasZone        // the hello has the field Zone
	ComparesStates // the sender can hash its state, and understands the messages in compare.go
	_
	InMemory     // no member of the sender's history has a durable log
	HasBackup    // the hello has the field Backup
	HadBackup    // when the sender started, its store had the backup from which its history has started
	KnowsHistory // the sender is unjoined, and knows that the group has a history on disk, possibly under another ID
	Provisional  // the sender's history was bootstrapped without some seeds or expected members, which have not joined it yet
	_
	SkipsLog // the sender never votes, and accepts a snapshot instead of a large log
	_
	HasDelays       // bits 32 to 39 hold the sender's Delays
	Lagging         // the sender stays behind the other voters
	Blocked         // the sender leads, but too many of the voters that it reaches have stalled disks
	MemoryFull      // the sender has set DiskFull only because its memory is full
	StateReleased   // the sender has released its state, and needs a snapshot instead of the entries after its log
	ClaimsBootstrap // the sender is unjoined, and is about to bootstrap a history
	_
	WantsEarlyCommit // the sender allows announcements for forwarded calls and on disk
	HasUptime        // the hello has the field Uptime, and a recovery can prevail in the sender's merges
	CountsDrops      // the hello has Gone.Dropped, and the sender understands Audit and keeps compacted histories on disk
	SnapshotsFail    // the sender's snapshots keep failing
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
	PrefersProtected Condition = 1 << (44 + iota) // always set, because v0.15 gives a Protected history no priority otherwise
	ProtectsNothing                               // the sender's history is Protected, but has applied no writes yet, so it has no such priority
)

// The flags for conflicts and old copies.
const (
	KeepsApart         Condition = 1 << (46 + iota) // always set, because v0.15 ignores the following flags otherwise
	MergesUnasked                                   // the sender's history merges without an order, even if both histories have writes
	HasWrites                                       // the sender's history has, or may have, writes that the receiver's history lacks
	NoWrites                                        // it is known to have none
	Yielded                                         // the sender's history serves no calls, because of another history
	HasProgress                                     // the hello has the field Progress
	HoldsYourLog                                    // the sender's log is known to have the last entry that the receiver has committed
	LacksYourLog                                    // it is known to lack that entry
	WroteSinceRecovery                              // the sender's history has accepted commands after the recovery of either history
)

// HasFlags means that the hello has the field Flags.
const HasFlags Condition = 1 << 55

const votersShift = 56

// VoterCount returns the bits that tell another history how many voters the sender's history has.
func VoterCount(n int) Condition { return Condition(min(n, math.MaxUint8)) << votersShift }

// Voters decodes the result of VoterCount.
func (c Condition) Voters() int { return int(c >> votersShift) }

// Flags continues [Condition] with 64 further bits. Receivers ignore unknown bits. A peer of v0.15 neither sends nor
// receives any, so a flag that is not set must mean what that release does.
type Flags uint64

const (
	BootstrapOrdered Flags = 1 << iota // the sender is unjoined, and an operator has declared the absent hosts lost
	HadVoters                          // the sender's history has had several voters at once
	SavesNoCopy                        // the sender is on disk, but saves no copy of the writes that a merge drops
	RolledOut                          // the sender has concluded that no member of its history runs v0.15
)
