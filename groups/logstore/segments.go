package logstore

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// segments is a sequence of log entries with consecutive indices, stored in segments. Compaction copies at most one segment,
// and appending never moves existing segments. Slices that were returned to readers are never modified.
type segments struct {
	// first is the index of the first entry.
	first uint64
	// next is the index after the last entry.
	next  uint64
	parts []segment
	// bytes is the total size of all segments.
	bytes int64
}

// segment holds consecutive entries, starting at index first.
type segment struct {
	first   uint64
	entries []*raftpb.Entry
	bytes   int64
}

// A new segment is started when the last one reaches either limit.
const (
	maxSegmentEntries = 512
	maxSegmentBytes   = 4 << 20
)

// entryOverhead is the number of bytes that each entry counts toward size limits, in addition to its data.
const entryOverhead = 16

func entrySize(e *raftpb.Entry) int64 { return int64(len(e.Data)) + entryOverhead }

// reset removes all entries and sets the index of the next entry.
func (s *segments) reset(next uint64) { *s = segments{first: next, next: next} }

// find returns the position in s.parts of the segment that contains index. The entry must exist.
func (s *segments) find(index uint64) int {
	lo, hi := 0, len(s.parts)
	for hi-lo > 1 {
		if mid := (lo + hi) / 2; s.parts[mid].first <= index {
			lo = mid
		} else {
			hi = mid
		}
	}
	return lo
}

func (s *segments) at(index uint64) *raftpb.Entry {
	p := &s.parts[s.find(index)]
	return p.entries[index-p.first]
}

// slice returns the entries in [lo, hi), limited to maxSize bytes. It returns at least one entry if the range is not
// empty.
func (s *segments) slice(lo, hi, maxSize uint64) []*raftpb.Entry {
	if lo == hi {
		return nil
	}
	i := s.find(lo)
	p := &s.parts[i]
	part := p.entries[lo-p.first : min(hi-p.first, uint64(len(p.entries)))]
	size := uint64(0)
	for k, e := range part {
		size += uint64(entrySize(e))
		if size > maxSize && k > 0 {
			return part[:k:k]
		}
	}
	at := lo + uint64(len(part))
	if at == hi {
		return part[:len(part):len(part)]
	}
	out := append(make([]*raftpb.Entry, 0, hi-lo), part...)
	for ; at < hi; at++ {
		if at-s.parts[i].first == uint64(len(s.parts[i].entries)) {
			i++
		}
		e := s.parts[i].entries[at-s.parts[i].first]
		size += uint64(entrySize(e))
		if size > maxSize {
			break
		}
		out = append(out, e)
	}
	return out
}

// append adds entries after the last entry.
func (s *segments) append(entries []*raftpb.Entry) {
	for _, e := range entries {
		last := len(s.parts) - 1
		if last < 0 || len(s.parts[last].entries) >= maxSegmentEntries || s.parts[last].bytes >= maxSegmentBytes {
			s.parts = append(s.parts, segment{first: s.next})
			last++
		}
		p := &s.parts[last]
		p.entries = append(p.entries, e)
		p.bytes += entrySize(e)
		s.bytes += entrySize(e)
		s.next++
	}
}

// truncate removes the entries from index on. index must not be less than s.first.
func (s *segments) truncate(index uint64) {
	for len(s.parts) > 0 && index < s.next {
		last := len(s.parts) - 1
		p := &s.parts[last]
		if p.first >= index {
			s.bytes -= p.bytes
			s.next = p.first
			s.parts[last] = segment{}
			s.parts = s.parts[:last]
			continue
		}
		for _, e := range p.entries[index-p.first:] {
			p.bytes -= entrySize(e)
			s.bytes -= entrySize(e)
		}
		kept := index - p.first
		p.entries = p.entries[:kept:kept] // Readers may still hold the replaced entries.
		s.next = index
	}
}

// compact removes the entries up to and including index, which must exist.
func (s *segments) compact(index uint64) {
	s.first = index + 1
	n := 0
	for n < len(s.parts) && s.parts[n].first+uint64(len(s.parts[n].entries)) <= s.first {
		s.bytes -= s.parts[n].bytes
		n++
	}
	if n > 0 {
		s.parts = append(make([]segment, 0, len(s.parts)-n+4), s.parts[n:]...)
	}
	if len(s.parts) == 0 {
		return
	}
	p := &s.parts[0]
	for _, e := range p.entries[:s.first-p.first] {
		p.bytes -= entrySize(e)
		s.bytes -= entrySize(e)
	}
	p.entries, p.first = slices.Clone(p.entries[s.first-p.first:]), s.first
}

// sizeFrom returns the size in bytes of the entries from index on. The entry at index must exist.
func (s *segments) sizeFrom(index uint64) (size int64) {
	i := s.find(index)
	for _, e := range s.parts[i].entries[index-s.parts[i].first:] {
		size += entrySize(e)
	}
	for _, p := range s.parts[i+1:] {
		size += p.bytes
	}
	return size
}
