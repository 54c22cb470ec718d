package wire

// Level is the protocol level of this release. Members exchange their levels when they connect, so that a group can
// have members of several releases. A release that sends no level has level 0.
const Level = 7

// Condition is a set of flags that describe the sender of a Hello. It was added in level 1. Receivers ignore unknown
// bits.
type Condition uint64

const (
	ConditionPresent    Condition = 1 << iota // always set, so that a condition is never zero
	Closing                                   // the sender is shutting down but remains a member
	Stalled                                   // the sender's disk does not confirm writes
	WantsVote                                 // the sender wants to vote although its log is volatile
	DetectsConflicts                          // the sender's release sets Protected and understands MergeOrder
	Protected                                 // the sender's history is on disk and was bootstrapped by a quorum
	TakesOlderSnapshots                       // the sender can install a snapshot from before its addition
	HasWall                                   // the hello has the field Wall, and the sender understands AdvanceTime; added in level 3
	Stranded                                  // the sender is a non-voter in memory that has lost all voters of its history
	DiskFull                                  // the sender's store is below its reserve of free space, or see MemoryFull
	HasZone                                   // the hello has the field Zone; added in level 4
	ComparesStates                            // the sender can hash its state, and understands the messages in compare.go
	DetectsRestores                           // the sender's release sets InMemory, and does not merge a restored history with an old one
	InMemory                                  // no member of the sender's history has a durable log
	HasBackup                                 // the hello has the field Backup; added in level 4
	HadBackup                                 // when the sender started, its store had the backup from which its history has started
	KnowsHistory                              // the sender is unjoined, and knows that the group has a history on disk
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
	HasUptime                                 // the hello has the field Uptime, and a recovery can prevail in the sender's merges; added in level 6
	CountsDrops                               // the hello has Gone.Dropped, and the sender understands Audit and keeps compacted histories on disk; added in level 7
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
	Unused                                        // the sender's history is Protected, but has applied no writes yet, so it has no such priority
)

// ForLevel returns m in a form that a peer of the given protocol level can decode. It does not modify m.
func ForLevel(level int, m Message) Message {
	if h, ok := m.(*Hello); ok && level < 7 && h.Condition&CountsDrops != 0 {
		old := *h
		old.Condition &^= CountsDrops
		m = &old
	}
	if h, ok := m.(*Hello); ok && level < 6 && h.Condition&HasUptime != 0 {
		old := *h
		old.Condition &^= HasUptime
		m = &old
	}
	if h, ok := m.(*Hello); ok && level < 4 && h.Condition&(HasZone|HasBackup) != 0 {
		old := *h
		old.Condition &^= HasZone | HasBackup
		m = &old
	}
	if h, ok := m.(*Hello); ok && level < 1 && h.Condition != 0 {
		old := *h
		old.Condition = 0
		return &old
	}
	if h, ok := m.(*Hello); ok && level < 3 && h.Condition&HasWall != 0 {
		old := *h
		old.Condition &^= HasWall
		return &old
	}
	if f, ok := m.(*Forward); ok && level < 2 && f.Traced {
		old := *f
		old.Traced = false
		return &old
	}
	if r, ok := m.(*Read); ok && level < 5 && r.Term != 0 {
		return &Read{HistoryID: r.HistoryID, ID: r.ID}
	}
	return m
}
