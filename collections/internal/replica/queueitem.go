package replica

import (
	"encoding/binary"
	"strings"
)

// queueItem is a row of a queue, with its job state.
type queueItem struct {
	key string
	// orderKey is the priority followed by the 8-byte Replica.sequence of the operation that set it.
	orderKey string
	Value
	Origin
	// job is nil if the row is ready and has been ready since it was pushed.
	job *Job
	// row is the packed form of all fields except job. Their strings share its memory.
	row packed
}

// Origin is what a queue records about the push of a job. It is replicated only in a managed queue.
type Origin struct {
	// EnqueuedAt is the group's time of the push in Unix nanoseconds, rounded down to a millisecond.
	EnqueuedAt int64
	// UniqueFor is how long the queue remembers the key after the job is completed, in nanoseconds.
	UniqueFor int64
	// Trace is the encoded trace context of the push. It is empty if the push was not traced.
	Trace string
}

const millisecond = 1e6

func (it *queueItem) priority() string { return priorityOf(it.orderKey) }

// state returns the row's job state as of the latest command.
func (it *queueItem) state() JobState {
	if it.job == nil {
		return JobReady
	}
	return it.job.State
}

// jobOrZero returns a copy of the row's job state.
func (it *queueItem) jobOrZero() Job {
	if it.job == nil {
		return Job{}
	}
	return *it.job
}

// since returns when a ready or failed row entered that state, in Unix nanoseconds.
func (it *queueItem) since() int64 {
	if it.job != nil && it.job.Since != 0 {
		return it.job.Since
	}
	return it.EnqueuedAt
}

func (it *queueItem) asRow() Row { return Row{Key: it.key, Priority: it.priority(), Value: it.Value} }

const sequenceSize = 8

func orderKeyOf(priority string, sequence uint64) string {
	return priority + string(binary.BigEndian.AppendUint64(make([]byte, 0, sequenceSize), sequence))
}

// priorityOf returns the priority in an order key.
func priorityOf(orderKey string) string { return orderKey[:len(orderKey)-sequenceSize] }

// endOfPriority returns a string above all order keys of a priority and below all keys of higher priorities.
func endOfPriority(priority string) string { return priority + "\xff\xff\xff\xff\xff\xff\xff\xff\x00" }

// pack sets it.row from the other fields. One allocation then holds the whole row, and all indexes share it:
//
//	uvarint  length of the key, then the key
//	uvarint  length of the order key, then the order key
//	uvarint  Origin.EnqueuedAt in milliseconds
//	uvarint  Value.Type shifted left by one; the lowest bit is set if the next two fields are present
//	uvarint  Origin.UniqueFor
//	uvarint  length of Origin.Trace, then the trace context
//	         value
func (it *queueItem) pack() {
	var scratch [128]byte
	head := append(binary.AppendUvarint(scratch[:0], uint64(len(it.key))), it.key...)
	head = append(binary.AppendUvarint(head, uint64(len(it.orderKey))), it.orderKey...)
	head = binary.AppendUvarint(head, uint64(it.EnqueuedAt/millisecond))
	if typ := uint64(it.Type) << 1; it.UniqueFor == 0 && it.Trace == "" {
		head = binary.AppendUvarint(head, typ)
	} else {
		head = binary.AppendUvarint(binary.AppendUvarint(head, typ|1), uint64(it.UniqueFor))
		head = append(binary.AppendUvarint(head, uint64(len(it.Trace))), it.Trace...)
	}
	var b strings.Builder
	b.Grow(len(head) + len(it.Data))
	b.Write(head)
	b.WriteString(it.Data)
	job := it.job
	*it = packed(b.String()).queueItem()
	it.job = job
}

// queueItem unpacks a row of a queue. The result has no job state.
func (p packed) queueItem() queueItem {
	item := queueItem{row: p}
	item.key, p = p.cutString()
	item.orderKey, p = p.cutString()
	enqueued, p := p.uvarint()
	typ, p := p.uvarint()
	if typ&1 != 0 {
		uniqueFor, rest := p.uvarint()
		item.UniqueFor = int64(uniqueFor)
		item.Trace, p = rest.cutString()
	}
	item.Value, item.EnqueuedAt = Value{string(p), uint16(typ >> 1)}, int64(enqueued)*millisecond
	return item
}

// orderKey returns the order key of a queue's row.
func (p packed) orderKey() string {
	_, rest := p.cutString()
	return rest.key()
}

// cutString reads a leading length-prefixed string and returns it with the remaining bytes.
func (p packed) cutString() (string, packed) {
	n, rest := p.uvarint()
	return string(rest[:n]), rest[n:]
}
