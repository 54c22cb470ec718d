package replica

import "slices"

// Action is the kind of an operation.
type Action uint8

// The actions, each with the fields of [Op] that it uses. The numbers are stored in logs and must not change.
const (
	Declare Action = 1 // see DeclareOp

	// Operations on tables.
	Put         Action = 2 // Key, Value, TTL
	Delete      Action = 3 // Key; also for queues
	DeleteRange Action = 4 // Key <= key < To; for queues: Key <= priority < To
	Clear       Action = 5 // for all kinds
	Grant       Action = 6 // see GrantOp

	// Operations on lists; see [ListOp]. The index may be Last.
	Insert   Action = 7  // index, Value
	Replace  Action = 8  // index, Value
	Remove   Action = 9  // index; Value: as for PopMin
	Swap     Action = 10 // index, other index
	Truncate Action = 11 // the index is the new length

	// Operations on queues.
	Push        Action = 12 // Key, Value; To: the priority
	PopMin      Action = 13 // Value: for JSON values, the writer's Go type, if it has one
	PopMax      Action = 14 // as PopMin
	SetPriority Action = 15 // Key; To: the new priority
	SetValue    Action = 16 // Key, Value

	lastV2 = SetValue // later actions need Command.V3

	// Operations on the jobs of queues.
	Schedule Action = 17 // as Push; TTL: delay until the row is ready
	Claim    Action = 18 // see ClaimOp
	Complete Action = 19 // see CompleteOp
	Extend   Action = 20 // see ExtendOp
	Release  Action = 21 // see ReleaseOp and ReleaseUntriedOp
	Retry    Action = 22 // Key; makes a failed or delayed row ready and resets its attempts

	// Operations on numbers.
	Add Action = 23 // for tables: Key, Value: a number; TTL: applies only to a new row; To: the limit of Sum

	// Edit is like Put, but keeps the expiry of an existing row. TTL is the remaining time, which is used when the
	// command is downgraded to version 2.
	Edit Action = 24

	// SetQuota stores the quota of a collection of any kind; see [SetQuotaOp].
	SetQuota Action = 25

	lastV3 = SetQuota // later actions need Command.Managed

	// Operations on managed queues.
	Activate         Action = 26 // has no effect, except that it makes the queue managed
	Enqueue          Action = 27 // see EnqueueOp
	Fail             Action = 28 // see FailOp
	Detach           Action = 29 // see DetachOp
	SetPolicy        Action = 30 // see SetPolicyOp
	SetTrace         Action = 31 // Value: the Origin.Trace of the rows that the rest of the command pushes
	RetryFailed      Action = 32 // see FailedJobsOp
	PurgeFailed      Action = 33 // see FailedJobsOp
	RegisterSchedule Action = 34 // Key: the name of a periodic schedule
	Tick             Action = 35 // see TickOp
)

// Last is the index after the last element for Insert, and the index of the last element for Remove.
const Last = 1<<64 - 1

// Command is an entry of the group's log. Its operations are executed atomically if all of its conditions hold. The
// field names are part of the codec's description and must not change.
type Command struct {
	// Type is the digest of the writer's RowType. Zero means that the command does not depend on the schema.
	Type uint64
	// Since requires that the collection has not changed after this position; see [Replica.Since]. Zero means no
	// condition.
	Since uint64
	// If holds conditions on individual rows.
	If []Check
	Do []Op

	// History additionally requires that a command with Since is in the log of this history; see [History.Of]. Zero
	// means no condition. It requires V3. A replica must ignore it without Since, because members use it in a Grant or a
	// PutEphemeral to tell each other when the grace period has started.
	History uint64

	// Turn is the caller's position in the wait queue. Lower turns go first; see [NewTurn]. Zero means that the command
	// bypasses the wait queue. A command with a Turn and no operations leaves the wait queue; its result has the latest
	// granted token if that token was granted to the caller. Version 2 replicas do not have this field.
	Turn uint64

	// V3 is set if the command needs version 3 of the replica: the actions after lastV2, the preservation of fields
	// that the writer's type lacks (see [Replica.preserveFields]), and the capacity of lists. Version 2 replicas do not
	// have this field. The group rejects such a command with groups.ErrUnsupportedByMember until all members support
	// it, so no member executes it differently. Versions 2 and 3 are the replicas of v0.2 and v0.3, and are not values of [Format].
	V3 bool

	// Managed is set if the command needs [FormatManaged], and makes a queue managed. It implies V3.
	//
	// Managed is not part of the codec's description, which is stored and must not change. It is encoded as an invalid value of V3.
	Managed bool `mosaik:"-"`

	// Identity deduplicates the command, unless it is nil. The first such command activates deduplication and makes a queue
	// managed. Like Managed, Identity is not part of the codec's description.
	Identity *Identity `mosaik:"-"`

	// Format raises the format of the collection, unless it is zero. The codec raises it to what Identity and Do need. It is
	// not part of the codec's description either.
	Format Format `mosaik:"-"`
}

// NewCommand returns a command with the operations and sets V3 and Managed if they need them. typ is the [Command.Type].
func NewCommand(typ uint64, ops ...Op) Command {
	c := Command{Type: typ, Do: ops}
	for i := range ops {
		c.V3 = c.V3 || ops[i].Act > lastV2 || ops[i].Act.overwrites()
		c.Managed = c.Managed || ops[i].Act > lastV3
	}
	return c
}

// Size returns the total length of the strings in the command's checks and operations, in bytes.
func (c *Command) Size() (n int) {
	for _, check := range c.If {
		n += len(check.Key)
		if check.Value != nil {
			n += len(*check.Value)
		}
	}
	for i := range c.Do {
		n += c.Do[i].Size()
	}
	return n
}

// Pushes reports whether an action adds a row to a queue or replaces one.
func (a Action) Pushes() bool { return a == Push || a == Schedule || a == Enqueue }

// overwrites reports whether an action may replace an existing value.
func (a Action) overwrites() bool {
	switch a {
	case Put, Insert, Replace, Push, SetValue:
		return true
	default:
		return false
	}
}

// Downgrade returns the closest equivalent of the command for version 2 replicas. It returns false if there is no
// equivalent, or if the command needs no downgrade.
func (c *Command) Downgrade() (Command, bool) {
	old := *c
	old.V3 = false
	old.History = 0
	old.Turn = 0
	for i := range c.Do {
		switch {
		case c.Do[i].Act == Edit:
			if &old.Do[0] == &c.Do[0] {
				old.Do = slices.Clone(c.Do)
			}
			old.Do[i].Act = Put
		case c.Do[i].Act > lastV2:
			return old, false
		}
	}
	return old, c.V3 || c.Turn != 0
}

// Check is a condition on a row.
type Check struct {
	Key Text
	// Value is the expected value. If it is nil, the row must not exist.
	Value *Text
}

// Op is an operation. Each [Action] lists the fields that it uses. The field names are part of the codec's description
// and must not change.
//
// The meaning of At and With depends on the action. Do not use them directly; use the constructors and accessors in
// op.go.
type Op struct {
	Act   Action
	Key   Text
	To    Text
	Value Text
	At    uint64
	With  uint64
	// TTL is the time to live of a row, a lease or a delay, in nanoseconds. Zero means that a row never expires.
	TTL int64
}

// Size returns the total length of the operation's strings in bytes.
func (o *Op) Size() int { return len(o.Key) + len(o.To) + len(o.Value) }

// Text is an immutable byte sequence. Package codec requires strings to be UTF-8, but a Text may contain any bytes.
type Text string

// AppendBinary implements encoding.BinaryAppender.
func (t *Text) AppendBinary(dst []byte) ([]byte, error) { return append(dst, *t...), nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (t *Text) UnmarshalBinary(src []byte) error {
	*t = Text(src)
	return nil
}

// Problem is the reason why a command had no effect.
type Problem uint8

// The reasons for a command to have no effect. The numbers are stored in snapshots and must not change.
const (
	None            Problem = iota
	UnknownTypes            // the schema lacks Command.Type; declare it and retry
	VersionConflict         // the collection has changed after Command.Since
	CheckFailed             // a Check failed; the result has the existing value
	TypeMismatch            // the types of a Declare are incompatible; see Schema.CheckTypes
	TooManyTypes            // the schema has no room for the types of a Declare
	Undecodable             // the writer's type cannot hold the value that it would remove or change
	MustWait                // another caller is ahead in the wait queue; see Command.Turn
	NotNumbers              // the values of an Add are not numbers
	Overflow                // the sum of an Add does not fit the type
	QueueFull               // a managed queue has no room for the command's new rows
	ClaimLost               // the claim of a Complete is not held, so the command's other operations were not executed
	Superseded              // the job of an Extend was replaced or removed; see ClaimSuperseded
	KeyReused               // the key of Command.Identity was used with another digest
	Duplicate               // the sequence number of Command.Identity was accepted earlier, and its result is not kept
	ResultDropped           // an earlier command with the same Identity succeeded, and its result is not kept
	TooManyRecords          // there is no room for the record of a new key or slot
	TooManySources          // there is no room for the record of a new source
	Forgotten               // the source cannot tell whether it has accepted the sequence number
	Missing                 // the source has not accepted Identity.After
	TooManyGaps             // there is no room for the offsets of unfinished items
	Overlap                 // the source has accepted only some of the numbers of Identity.Batch
	Reused                  // the source has accepted the number of Identity.Batch for an earlier item
	LogFull                 // a log has no room for an append without removing unread items; see Result.Blocker
	WrongOffset             // the log does not end at the offset of an AppendIf
	UnitFinished            // the unit of Identity.Step is finished, and its outcomes are gone; the result's Key names the source
	TooManySteps            // there is no room for the outcome of a step
	DroppedByMerge          // a merge has replaced the command; see Screen; it is neither stored nor sent to clients
)

// TooManyConsumers means that a log has no room for a new cursor or worker group. It has the encoding of QueueFull.
const TooManyConsumers = QueueFull

// Result is the result of a command. For a command with several operations, only the counts are meaningful.
type Result struct {
	Problem  Problem
	OK       bool   // the row existed; for lists, the index was in range
	Value    Value  // previous value of the row
	Key      string // key of a popped or claimed row, or of a failed check; see also Replica.Apply
	Priority string // priority of a popped or claimed row
	Count    int    // number of rows that were added, changed or removed
	Added    int    // number of rows that were added
	Token    uint64 // token of a Grant or a Claim; zero if there is none; for logs, see Offset
	Turn     uint64 // when leaving the wait queue: the turn that was granted Token; for logs, see CursorHistory

	// flag depends on the action; see Evicted, KeepsResult, Estimated and Blocker. They share it because the encoding is fixed.
	flag bool

	// Replayed reports that the command is a repetition and was not executed; see Command.Identity. The other fields then
	// describe the first command, and FirstVersion is its version. For a Duplicate, that version may be later.
	Replayed bool
	// StepChange tells how a replayed step differs from its first write. Replicas may disagree on it; see Identity.SetStrict.
	StepChange   StepChange
	FirstVersion uint64

	// Discarded is not encoded, and replicas may disagree on it; see jobNumbers.released.
	Discarded Discarded
}

// Evicted reports that a full queue evicted a row in the operation that pushed it.
func (r *Result) Evicted() bool { return r.flag }

// SetEvicted sets the result of Evicted.
func (r *Result) SetEvicted(evicted bool) { r.flag = evicted }

// Conflicted reports whether the command had no effect because of a concurrent command.
func (r *Result) Conflicted() bool {
	return r.Problem == VersionConflict || r.Problem == CheckFailed || r.Problem == MustWait || r.Problem == WrongOffset
}
