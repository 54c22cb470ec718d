package calls

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A log entry that carries commands is a list of runs. A run is calls of one session with consecutive numbers:
//
//	session, number of the first call, number of calls, then for each call: commands, length, payload
//
// all integers as unsigned varints. The group's time may stand before them, see [AppendStamp]. An entry of the raft
// library's own, made when a leader is elected, is empty; any other that begins with a zero has no runs.

// ErrEntry reports an entry that cannot be read. Entries come from leaders, which write them with AppendRun, so this is
// a broken invariant.
var ErrEntry = errors.New("calls: malformed entry in the log")

// Run is calls of one session.
type Run struct {
	Session uint64
	First   uint64 // number of the first call
	Items   []wire.Item
}

// Last returns the number of the last call.
func (r *Run) Last() uint64 { return r.First + uint64(len(r.Items)) - 1 }

// RunOverhead is more than a run, or an item, takes beside its payloads.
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

// EachItem calls begin for each run, with the number of its calls, and item for each of them; payloads point into data.
func EachItem(data []byte, begin func(session uint64, calls int), item func(number uint64, count int, payload []byte)) error {
	_, data = StampOf(data)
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
		session, number, calls := uvarint(), uvarint(), uvarint()
		if session == 0 || calls == 0 || calls > uint64(len(data))/2 {
			return ErrEntry // a call takes two bytes at least
		}
		begin(session, int(calls))
		for range calls {
			count, size := uvarint(), uvarint()
			if count == 0 || count > math.MaxInt32 || size > uint64(len(data)) {
				return ErrEntry
			}
			item(number, int(count), data[:size:size])
			data = data[size:]
			number++
		}
	}
	return nil
}

// A stamp stands before the runs of an entry whose time is later than that of the entry before:
//
//	zero, 8, milliseconds since 1970 as an unsigned varint
//
// Entries of earlier versions have none.
const (
	stampKind = 8 // no other kind of entry that begins with a zero has it
	stampSize = 2 + binary.MaxVarintLen64
)

// AppendStamp appends a time to the data of an entry, before its runs.
func AppendStamp(b []byte, t clock.Time) []byte {
	return binary.AppendUvarint(append(b, 0, stampKind), uint64(t/clock.Resolution))
}

// StampOf splits the data of an entry. The time is zero if it has no stamp. What cannot be read is returned as runs,
// which it is not.
func StampOf(data []byte) (t clock.Time, runs []byte) {
	if !Stamped(data) {
		return 0, data
	}
	v, n := binary.Uvarint(data[2:])
	if n <= 0 || v == 0 || v > uint64(clock.MaxTime/clock.Resolution) {
		return 0, data
	}
	return clock.Time(v) * clock.Resolution, data[2+n:]
}

// Stamped reports whether the data of an entry begins with a time.
func Stamped(data []byte) bool { return len(data) > 1 && data[0] == 0 && data[1] == stampKind }
