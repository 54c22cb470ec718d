package replica

import (
	"encoding/binary"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// These actions need Format7. The numbers are stored in logs and must not change.
const (
	NumberJobs Action = 84 // makes a queue keep its jobNumbers
	PinBatch   Action = 85 // see Delivery.PrepareOp
	Peek       Action = 86 // returns an element of a list without setting OK, as the outcome of a failed comparison
)

// Delivery describes how a handler has received its [Unit].
type Delivery struct {
	// Claim is set for a job and for the item of a worker group. Cursor is set for a batch.
	Claim  JobRef
	Cursor CursorRef
	// Unit is set for an item and a batch. The unit of a job is known only to its queue.
	Unit Unit
	// History is the [History.Number] in which the unit was delivered, or zero if that is unknown.
	History uint64
}

// Fields implements [wirefmt.Message].
func (d *Delivery) Fields(c *wirefmt.Coder) {
	c.Text(&d.Claim.Key, maxTextSize)
	wirefmt.Uint(c, &d.Claim.Token)
	c.Text(&d.Cursor.Name, MaxNameSize)
	c.Text(&d.Cursor.Proof, ProofSize)
	d.Unit.Fields(c)
	c.Fixed64(&d.History)
}

// ItemDelivery returns the delivery of a worker group's item, which has a time in Unix nanoseconds.
func ItemDelivery(claim JobRef, time int64, history uint64) Delivery {
	_, offset := SplitJobKey(claim.Key)
	return Delivery{Claim: claim, Unit: Unit{Range{offset, offset}, time, time}, History: history}
}

// BatchDelivery returns the delivery of a batch to the reader of a cursor.
func BatchDelivery(reader CursorRef, batch Unit) Delivery {
	return Delivery{Cursor: reader, Unit: batch, History: reader.History}
}

// IsBatch reports whether a cursor has delivered the unit.
func (d *Delivery) IsBatch() bool { return d.Cursor.Name != "" }

// MarkOf returns the mark for the steps of a unit. The problem is [ClaimLost] if the handler has lost the unit, and [Missing] if
// [Delivery.PrepareOp] must be executed first. It is [Overlap] if the cursor was moved into a pinned batch, which is then the mark's unit.
// choice is as for [Workers.Finished].
func MarkOf(r *Replica, d *Delivery, choice uint64) (StepMark, Problem) {
	m := StepMark{Unit: d.Unit, Batch: d.IsBatch(), Created: max(r.createdAt, 0), Time: max(r.applied.Time, 0), History: r.history.Number()}
	switch {
	case !isHeld(r, d):
		return m, ClaimLost
	case d.IsBatch():
		c, _ := r.Log().Cursor(d.Cursor.Name)
		for _, batch := range c.pinned {
			if batch.First < c.Next && c.Next <= batch.Last {
				return StepMark{Unit: Unit{Range: batch}}, Overlap
			}
		}
		if c.pinned[0] != d.Unit.Range {
			return m, Missing
		}
		m.Finished = []Range{{0, max(d.Unit.First, 1) - 1}}
	case r.kind == KindLog:
		group, _ := SplitJobKey(d.Claim.Key)
		m.Finished = r.Log().Workers(group).Finished(choice)
	case r.Queue().numbers == nil:
		return m, Missing
	default:
		q := r.Queue()
		p, _ := q.item(d.Claim.Key)
		n, time := q.numbers.of(&p), q.originOf(&p).EnqueuedAt
		m.Unit, m.Finished = Unit{Range{n, n}, time, time}, q.numbers.finished(choice)
	}
	return m, None
}

// isHeld reports whether no other handler has received the unit since.
func isHeld(r *Replica, d *Delivery) bool {
	switch {
	case d.History != 0 && d.History != r.history.Number():
		return false
	case d.IsBatch() && r.kind == KindLog:
		c, _ := r.Log().Cursor(d.Cursor.Name)
		return c.proof == d.Cursor.Proof && !c.fenced && c.Next == d.Unit.First
	default:
		return !d.IsBatch() && (r.kind == KindLog || r.kind == KindQueue) && r.QueueOf(d.Claim.Key).ClaimState(d.Claim) == ClaimHeld
	}
}

// PrepareOp returns the operation that gives the unit the same identity in all later deliveries. For a batch, it fails like a
// commit of the last item.
func (d *Delivery) PrepareOp() Op {
	if !d.IsBatch() {
		return Op{Act: NumberJobs}
	}
	op := CommitCursorOp(d.Cursor, d.Unit.Last, 0)
	op.Act, op.To = PinBatch, Text(binary.AppendUvarint(nil, d.Unit.First))
	return op
}

// PinnedBatches holds the batches of a cursor that every reader must deliver whole, because they may have outcomes. The first is
// the latest one. The second is the furthest such batch if the cursor was moved back since. Unused elements are zero.
type PinnedBatches [2]Range

// Fields implements [wirefmt.Message].
func (p *PinnedBatches) Fields(c *wirefmt.Coder) {
	for i := range p {
		p[i].fields(c)
	}
}

// Contains reports whether an offset belongs to a pinned batch.
func (p *PinnedBatches) Contains(offset uint64) bool {
	return (p[0].First <= offset && offset <= p[0].Last) || (p[1].First <= offset && offset <= p[1].Last)
}

// CutsAfter reports whether a batch must end with an offset.
func (p *PinnedBatches) CutsAfter(offset uint64) bool {
	return p[0].Last == offset || p[1].Last == offset || p[0].First == offset+1 || p[1].First == offset+1
}

// PinnedBatches returns the pinned batches in the result of an AcquireCursor.
func (r *Result) PinnedBatches() (p PinnedBatches) {
	_ = wirefmt.Decode([]byte(r.Key), &p) // the key is empty if there are none
	return p
}

func (r *Result) setPinnedBatches(p PinnedBatches) {
	if p != (PinnedBatches{}) {
		r.Key = string(wirefmt.Append(nil, &p))
	}
}

// pin executes a PinBatch on c.
func (l *Log) pin(r *Replica, op *operation, c *Cursor, isReader bool) Problem {
	first, _ := binary.Uvarint([]byte(op.to))
	switch {
	case r.format < Format7 || !isReader || c.fenced || first != c.Next || !r.inHistory(op.history()):
		return ClaimLost
	case op.offset() < first || op.offset() >= l.Next():
		return CheckFailed
	}
	c.pinned.add(Range{first, op.offset()})
	return None
}

func (p *PinnedBatches) add(batch Range) {
	var furthest Range
	for _, other := range p {
		if other.First > batch.Last {
			furthest = other
		}
	}
	*p = PinnedBatches{batch, furthest}
}

// advance follows a commit of further items. If the cursor has had steps, it pins the next item alone, so that a reader that
// keeps up with the appends needs no PinBatch. The active reader may replace that batch with a larger one.
func (p *PinnedBatches) advance(next uint64) {
	if p[0].First != 0 && p[0].First < next && p[1].First != next {
		p.add(Range{next, next})
	}
}

// pinFields reads or writes the pinned batches of all cursors.
func (l *Log) pinFields(c *wirefmt.Coder) {
	for _, name := range l.cursors.Keys() {
		x, _ := l.cursors.Get(name)
		x.pinned.Fields(c)
		if !c.Writes() {
			l.cursors.Set(name, x)
		}
	}
}
