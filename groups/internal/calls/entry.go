package calls

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A log entry with commands is a list of runs. A run holds calls of one session with consecutive sequence numbers:
//
//	session, first sequence number, number of calls, then for each call: number of commands, length, payload
//
// All integers are unsigned varints. A timestamp may precede the runs; see [AppendStamp]. The entry that the raft
// library appends after a leader election is empty. Other entries that start with a zero byte have no runs.

// ErrEntry reports a malformed log entry. Leaders write entries with AppendRun, so this error indicates a broken
// invariant.
var ErrEntry = errors.New("calls: malformed entry in the log")

// Run holds consecutive calls of one session.
type Run struct {
	Session uint64
	First   uint64 // sequence number of the first call
	Items   []wire.Item
}

// Last returns the sequence number of the last call.
func (r *Run) Last() uint64 { return r.First + uint64(len(r.Items)) - 1 }

// RunOverhead is an upper bound on the encoded size of a run or an item, excluding payloads.
const RunOverhead = 32

// AppendRun appends a run to the data of an entry.
func AppendRun(b []byte, r *Run) []byte {
	b = binary.AppendUvarint(b, r.Session)
	b = binary.AppendUvarint(b, r.First)
	b = binary.AppendUvarint(b, uint64(len(r.Items)))
	for i := range r.Items {
		b = binary.AppendUvarint(b, uint64(r.Items[i].Count))
		b = binary.AppendUvarint(b, uint64(len(r.Items[i].Payload)))
		b = append(b, r.Items[i].Payload...)
	}
	return b
}

// EachItem decodes an entry. It calls onRun for each run and onItem for each call in the run. The payloads alias data.
func EachItem(data []byte, onRun func(session uint64, calls int), onItem func(number uint64, count int, payload []byte)) error {
	_, data = SplitStamp(data)
	uvarint := func() uint64 {
		v, n := binary.Uvarint(data)
		if n <= 0 {
			data = nil
			return 0
		}
		data = data[n:]
		return v
	}
	for len(data) > 0 {
		session := uvarint()
		number := uvarint()
		calls := uvarint()
		if session == 0 || calls == 0 || calls > uint64(len(data))/2 {
			return ErrEntry // a call takes at least two bytes
		}
		onRun(session, int(calls))
		for range calls {
			count, size := uvarint(), uvarint()
			if count == 0 || count > math.MaxInt32 || size > uint64(len(data)) {
				return ErrEntry
			}
			onItem(number, int(count), data[:size:size])
			data = data[size:]
			number++
		}
	}
	return nil
}

// If the group time of an entry is later than the time of the previous entry, a timestamp precedes its runs:
//
//	0, 8, milliseconds since 1970 as an unsigned varint
//
// A stored entry may have no timestamp.
const (
	stampKind = 8 // unique among the entry kinds that start with a zero byte
	stampSize = 2 + binary.MaxVarintLen64
)

// AppendStamp appends a timestamp to the data of an entry. It must precede the runs.
func AppendStamp(b []byte, t clock.Time) []byte {
	return binary.AppendUvarint(append(b, 0, stampKind), uint64(t/clock.Resolution))
}

// SplitStamp splits the data of an entry into its timestamp and its runs. The time is zero if there is no timestamp. A
// malformed timestamp is returned as part of the runs, which then fail to decode.
func SplitStamp(data []byte) (t clock.Time, runs []byte) {
	if !HasStamp(data) {
		return 0, data
	}
	v, n := binary.Uvarint(data[2:])
	if n <= 0 || v == 0 || v > uint64(clock.MaxTime/clock.Resolution) {
		return 0, data
	}
	return clock.Time(v) * clock.Resolution, data[2+n:]
}

// HasStamp reports whether the data of an entry starts with a timestamp.
func HasStamp(data []byte) bool { return len(data) > 1 && data[0] == 0 && data[1] == stampKind }
