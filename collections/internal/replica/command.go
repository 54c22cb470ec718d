package replica

import "slices"

// Action is the kind of an operation.
type Action uint8

// The actions, with the fields of [Op] that they use. Their numbers are in logs and must not change.
const (
	Declare Action = 1 // Key, To, Value: the types of keys, priorities and values; At: the capacity

	// Operations on tables.
	Put         Action = 2 // Key, Value, TTL
	Delete      Action = 3 // Key; also for queues
	DeleteRange Action = 4 // Key <= key < To; for queues: Key <= priority < To
	Clear       Action = 5 // for all kinds
	Grant       Action = 6 // Key, Value, TTL: puts a new token and Value, if there is no row; with a Turn, At not zero: do not wait, With: the token is higher

	// Operations on lists. At is a position or Last.
	Insert   Action = 7  // At, Value
	Replace  Action = 8  // At, Value
	Remove   Action = 9  // At
	Swap     Action = 10 // At, With
	Truncate Action = 11 // At: the new length

	// Operations on queues.
	Push    Action = 12 // Key, Value; To: the priority
	PopMin  Action = 13
	PopMax  Action = 14
	Rank    Action = 15 // Key; To: the new priority
	Revalue Action = 16 // Key, Value

	lastV2 = Revalue // later actions need Command.V3

	// Operations on the jobs of queues.
	Schedule Action = 17 // as Push; TTL: delay until the row is ready
	Take     Action = 18 // To: the worker, At: Job.Limit, TTL: the lease
	Finish   Action = 19 // Key, With: Job.Token; removes the row
	Extend   Action = 20 // Key, With: Job.Token, TTL: the lease from now on
	Return   Action = 21 // Key, With: Job.Token, TTL: delay until the row is ready; At not zero: the Take does not count
	Retry    Action = 22 // Key; makes a failed or delayed row ready, as if it had never been taken

	// Operations on numbers.
	Add Action = 23 // of tables: Key, Value: a number; TTL: of a new row

	// Edit is Put for a row that exists: it keeps its expiry. TTL is the rest of that, for programs with version 2.
	Edit Action = 24

	// SetQuota stores At as the quota of a collection of any kind. Replicas of v0.3 ignore it.
	SetQuota Action = 25
)

// Last is the position after the last element for Insert, and that of the last element for Remove.
const Last = 1<<64 - 1

// Command is an entry of the group's log: operations that are executed together or not at all.
type Command struct {
	Type  uint64  // Digest of the RowType of the program; zero: the command has no rows
	Since uint64  // condition: no change after this position; zero: no condition
	If    []Check // conditions on rows
	Do    []Op

	// History is a further condition of a command with Since: the command is in the log of this history, see
	// [History.Of]. Zero: no condition. It needs V3.
	History uint64

	// Turn is the place of the caller in the line of those who try until a command has an effect: lower ones are first, see
	// [NewTurn]. Zero: it is not in the line. Without operations the command gives the place up, and the answer has the
	// Token that the caller was granted, if it was the latest. Programs with version 2 do not have the field.
	Turn uint64

	// V3 is set if the command needs what version 3 of the replica does: later actions, see [Action], and values that
	// keep what the writer's type lacks, see [Replica.over]. Lists have a capacity then, too. Programs with version 2 do
	// not have the field. The group refuses such a command with groups.ErrNotKnownYet until all members know it, so no
	// member executes it in another way. A later version that adds to the replica adds another field.
	V3 bool
}

// NewCommand returns a command for operations of rows with a type, see [Command.Type].
func NewCommand(typ uint64, ops ...Op) Command {
	c := Command{Type: typ, Do: ops}
	for i := range ops {
		c.V3 = c.V3 || ops[i].Act > lastV2 || ops[i].Act.writes()
	}
	return c
}

// writes reports whether an operation may put a value in place of another one.
func (a Action) writes() bool {
	switch a {
	case Put, Insert, Replace, Push, Revalue:
		return true
	default:
		return false
	}
}

// Older returns what does nearly the same for programs with version 2 of the replica. The result is false if there is
// nothing like it.
func (c *Command) Older() (Command, bool) {
	old := *c
	old.V3, old.History, old.Turn = false, 0, 0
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
	Key   Text
	Value *Text // the expected value; nil: there must be no such row
}

// Op is an operation. The comment of its [Action] lists the fields that it uses.
type Op struct {
	Act   Action
	Key   Text
	To    Text
	Value Text
	At    uint64
	With  uint64
	TTL   int64 // nanoseconds until the row expires; zero: never
}

// Size returns the length of the operation's texts in bytes.
func (o *Op) Size() int { return len(o.Key) + len(o.To) + len(o.Value) }

// operation is an Op with plain strings.
type operation struct {
	act            Action
	key, to, value string
	at, with       uint64
	ttl            int64
}

func (o *Op) plain() operation {
	return operation{o.Act, string(o.Key), string(o.To), string(o.Value), o.At, o.With, o.TTL}
}

// Text is an immutable byte sequence. Package codec requires strings to be UTF-8; a Text may have any bytes.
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

// The problems.
const (
	None         Problem = iota
	UnknownTypes         // the schema does not have Command.Type: declare it and retry
	Changed              // the collection has changed after Command.Since
	Differs              // a Check does not hold: the answer has the existing value
	OtherTypes           // the types of a Declare do not fit the schema, see Schema.Misfit
	ManyTypes            // the schema has no room for the type of a Declare
	Unfit                // the program that wants to remove or change a row cannot hold its value
	Waits                // another caller has its turn before, see Command.Turn
	NotNumbers           // of Add: the values cannot be added
	Overflow             // of Add: the sum does not fit the type
)

// Answer is the result of a command. After several operations, only the counts are meaningful.
type Answer struct {
	Problem Problem
	OK      bool   // there was a row before; for lists: the position was in range
	Value   Value  // of the row before
	Key     string // of a popped row
	Rank    string // priority of a popped row
	Count   int    // number of rows that were added, changed or removed
	Added   int    // number of rows that were added
	Evicted bool   // a full queue has evicted a row in the operation that pushed it
	Token   uint64 // the granted token, or that of a Take; zero: none
	Turn    uint64 // of a command that gives places up: who was granted Token
}

// Lost reports whether a command had no effect because another one was faster.
func (a *Answer) Lost() bool {
	return a.Problem == Changed || a.Problem == Differs || a.Problem == Waits
}
