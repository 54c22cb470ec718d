package replica

import (
	"encoding/binary"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// IdentityMode selects how a collection recognizes a repeated command.
type IdentityMode uint8

// The modes. The numbers are stored in logs and snapshots, and must not change.
const (
	// ActivateOnly only activates deduplication.
	ActivateOnly IdentityMode = iota
	// ByKey identifies a command by an idempotency key. The record expires after [RecordTTL].
	ByKey
	// BySlot identifies a command by a client's slot and a sequence number. A slot has one command in flight, so a
	// client needs one record per concurrent caller. The record expires [RecordTTL] after the slot's latest command.
	BySlot
	// BySource identifies a command by a named source and a sequence number. The record never expires.
	BySource

	numIdentityModes

	// These are the encoded modes of a BySource with an Item, a Batch or a Step.
	byItem  IdentityMode = 4
	byBatch IdentityMode = 5
	byStep  IdentityMode = 6
)

// RecordID identifies a key, a slot or a source within a collection.
type RecordID [16]byte

// NewRecordID returns the id for a name. step distinguishes the commands of a write that needs several.
func NewRecordID(mode IdentityMode, name string, step uint64) RecordID {
	sum := blake3.Sum256(append(binary.BigEndian.AppendUint64([]byte{byte(mode)}, step), name...))
	return RecordID(sum[:])
}

// Identity makes a command take effect at most once. A repeated command is not executed, and has the first result with
// [Result.Replayed] set.
type Identity struct {
	Mode IdentityMode
	ID   RecordID
	// Sequence is the sequence number of a slot or a source. Each number is accepted once, in any order. Only the result
	// for the highest number is kept, and other repetitions fail with [Duplicate].
	Sequence uint64
	// Digest describes the request of a ByKey. A repetition with another digest fails with [KeyReused]. For a Step, it is
	// the result of [Command.StepShape]. For a BySlot, see [Identity.IsCallerSlot].
	Digest uint64

	// Tentative marks one attempt of a request that its caller repeats until it succeeds, such as a transaction or a
	// claim. The command is not recorded if it has a Problem, or if it is a Claim or a Grant that yields no token.
	Tentative bool
	// Echo replaces the result of a successful command by what its last operation wrote: Value is the operation's value,
	// and OK is false for a Delete.
	Echo bool

	// The following fields are for sources, and take effect only in a command with Format5.

	// Name is the name of the source. It may be empty unless Item is set.
	Name string
	// After is a number that the source must have accepted, or zero. The command fails with [Missing] otherwise.
	After uint64
	// Item is set if Sequence is an offset in a worker group. The source then follows from Name and Item instead of ID.
	Item *ItemMark
	// Batch is set if Sequence is the last of several numbers. It needs Format6, and excludes Item.
	Batch *BatchMark
	// Step replaces Sequence. It needs Format7, and excludes After, Item and Batch.
	Step *StepMark

	// Call and Input belong to the sender, and are not encoded.
	Call, Input any
}

// IsPlain reports whether o, which may be nil, has no condition, and is not the identity of an item, a batch or a step.
func (o *Identity) IsPlain() bool {
	return o == nil || (o.After == 0 && o.Item == nil && o.Batch == nil && o.Step == nil)
}

// IsCallerSlot reports whether o, which may be nil, is the slot of a remote caller instead of a handle's own slot. Only such a
// slot has a Digest.
func (o *Identity) IsCallerSlot() bool { return o != nil && o.Mode == BySlot && o.Digest != 0 }

// Fields implements [wirefmt.Message]. It covers what a lookup needs.
func (o *Identity) Fields(c *wirefmt.Coder) {
	mode := o.Mode
	switch {
	case o.Item != nil:
		mode = byItem
	case o.Batch != nil:
		mode = byBatch
	case o.Step != nil:
		mode = byStep
	}
	wirefmt.Byte(c, &mode)
	switch {
	case mode > byStep:
		c.Fail("invalid deduplication mode %d", mode)
	case c.Writes():
	case mode == byItem:
		o.Mode, o.Item = BySource, new(ItemMark)
	case mode == byBatch:
		o.Mode, o.Batch = BySource, new(BatchMark)
	case mode == byStep:
		o.Mode, o.Step = BySource, new(StepMark)
	default:
		o.Mode = mode
	}
	if o.Item != nil {
		c.Text(&o.Name, MaxSourceName)
		o.Item.Fields(c)
	}
	if o.Step != nil {
		c.Text(&o.Name, MaxSourceName)
		o.Step.Fields(c)
	}
	c.Array(o.ID[:])
	wirefmt.Uint(c, &o.Sequence)
	wirefmt.Uint(c, &o.Digest)
	c.Bool(&o.Tentative)
	c.Bool(&o.Echo)
	if o.Batch != nil {
		o.batchFields(c)
	}
}

// RequestDigest returns a value for [Identity.Digest] that covers the checks and operations of a command. It omits the TTL
// of an Edit, which the writer derives from the state.
func (c *Command) RequestDigest() uint64 {
	w := wirefmt.To(make([]byte, 0, 256))
	text := func(t Text) { w.Text((*string)(&t), maxTextSize) }
	w.Length(len(c.If), len(c.If), 1)
	for _, check := range c.If {
		exists := check.Value != nil
		text(check.Key)
		w.Bool(&exists)
		if exists {
			text(*check.Value)
		}
	}
	for _, op := range c.Do {
		ttl := uint64(op.TTL)
		if op.Act == Edit {
			ttl = 0
		}
		wirefmt.Byte(&w, &op.Act)
		text(op.Key)
		text(op.To)
		text(op.Value)
		wirefmt.Uint(&w, &op.At)
		wirefmt.Uint(&w, &op.With)
		wirefmt.Uint(&w, &ttl)
	}
	sum := blake3.Sum256(w.Written())
	return binary.BigEndian.Uint64(sum[:])
}

// IsFinal reports whether res is the result that repetitions of the command must receive. A slot records every result,
// so that a delayed copy of a rejected command cannot take effect later. A key or a sequence number of a source stays
// unused after a rejection that the caller sees as an error. An item or a batch stays unused until a write has taken
// effect.
func (c *Command) IsFinal(res *Result) bool {
	switch o := c.Identity; {
	case o.Mode == BySlot:
		return res.Problem != UnknownTypes // the sender declares the types and repeats the command
	case o.Tentative, o.Item != nil, o.Batch != nil:
		claims := len(c.Do) > 0 && (c.Do[0].Act == Claim || c.Do[0].Act == Grant || c.Do[0].Act == ClaimItems)
		return res.Problem == None && (!claims || res.Token != 0)
	case res.Problem == WrongOffset:
		return o.Step != nil
	default:
		return res.Problem == None || res.Problem == CheckFailed || res.Problem == ClaimLost || res.Problem == Superseded
	}
}

// Deduplicates reports whether the replica has applied a command with an Identity or a Format, or is a log.
func (r *Replica) Deduplicates() bool { return r.dedup != nil }

// Recorded returns the result that a command with o would have because it is or may be a repetition. It returns false
// if the command would be executed.
func (r *Replica) Recorded(o *Identity) (Result, bool) {
	if r.dedup == nil || o.Mode == ActivateOnly {
		return Result{}, false
	}
	if o.Step != nil {
		return r.dedup.judgeStep(stepSource(o), o)
	}
	_, res, decided := r.dedup.judge(o)
	return res, decided
}

// LastSequence returns the highest sequence number that was accepted from a source. It returns false if there is none.
func (r *Replica) LastSequence(source RecordID) (uint64, bool) {
	if r.dedup == nil {
		return 0, false
	}
	rec, ok := r.dedup.get(source)
	return rec.sequence, ok
}

// NextCleanup returns the earliest time at which a command would free memory, or zero if none would.
func (r *Replica) NextCleanup() int64 {
	if r.dedup == nil {
		return r.NextDue()
	}
	return earlier(r.NextDue(), r.dedup.nextDue())
}

// applyIdentified applies a command with an Identity, unless it is a repetition.
func (r *Replica) applyIdentified(c *Command) Result {
	if r.dedup == nil {
		r.dedup = new(dedupTable)
	}
	o, now := c.Identity, max(r.applied.Time, 0)
	if o.Mode == ActivateOnly {
		return r.dispatch(c)
	}
	if o.Step != nil {
		return r.dedup.applyStep(r, c)
	}
	o, res, decided := r.dedup.judge(o)
	if decided {
		r.leaveWaitQueue(c)
		return res
	}
	if problem := r.dedup.makeRoom(o, now, r.format); problem != None {
		return Result{Problem: problem}
	}
	res = r.executeIdentified(c)
	if c.IsFinal(&res) {
		r.dedup.add(o, LogPosition{r.applied.Version, now}, &res)
		if c.Format >= Format5 && o.Name != "" {
			r.dedup.noteSource(o)
		}
	}
	return res
}

// leaveWaitQueue ends the wait of a command that deduplication has decided.
func (r *Replica) leaveWaitQueue(c *Command) {
	if c.Turn != 0 {
		r.dispatch(new(LeaveCommand(c.Turn, Text(c.lockKey()))))
	}
}

// executeIdentified executes a command with an Identity that is not a repetition.
func (r *Replica) executeIdentified(c *Command) Result {
	res := r.dispatch(c)
	if c.Identity.Echo && res.Problem == None && len(c.Do) > 0 {
		op := &c.Do[len(c.Do)-1]
		res.OK, res.Value = op.Act != Delete, (Value{})
		if res.OK {
			res.Value = Value{string(op.Value), r.schema.find(c.Type)}
		}
	}
	return res
}
