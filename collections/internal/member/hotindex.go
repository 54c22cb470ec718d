package member

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// An index of all rows would more than double the memory of a large table, so such a table indexes only the keys that are
// read often. Reads sample the keys that the index lacks. After enough samples, a new index is built from them and from
// the keys of the previous index. Reads therefore never write to an index, and need no lock.
//
// An index shares string values and encoded values with the rows. If that lets all rows fit, a large table gets a full index
// once many reads miss its hot index.

// Limits for the estimated memory of an index, in bytes. Tests lower them.
var (
	maxFullIndex int64 = 96 << 20
	maxHotIndex  int64 = 24 << 20
)

const (
	// indexEntryOverhead estimates the memory of an index entry beyond its encoded key and value.
	indexEntryOverhead = 48
	// encodedEntryOverhead is the same for an entry with an encoded value, which also refers to its type string.
	encodedEntryOverhead = indexEntryOverhead + 16
	// missSampling is the number of reads that miss a hot index for each key that is sampled.
	missSampling = 16
	// minHotSamples is the smallest number of samples for which an index is built.
	minHotSamples = 16
	// maxScatter is the largest ratio of the number of keys that miss an index to its capacity at which the index is rebuilt.
	maxScatter = 8
)

// copiedIndexSize estimates the memory of an index that holds a copy of all rows.
func copiedIndexSize(r *replica.Replica) int64 { return r.Size() + int64(r.Len())*indexEntryOverhead }

// fullIndexSize estimates the memory of an index of all rows for a pair of types.
func fullIndexSize(r *replica.Replica, t *coding.Types) int64 {
	if t.HasStringValues() { // see shareString
		return r.Table().KeyBytes() + int64(r.Len())*indexEntryOverhead
	}
	if t.DecodesEachRead {
		return r.Table().KeyBytes() + int64(r.Len())*encodedEntryOverhead
	}
	return copiedIndexSize(r)
}

// hotKeys collects the keys for the next hot index of one pair of types. It is safe for concurrent use.
type hotKeys struct {
	misses atomic.Uint32

	mu sync.Mutex // guards the following fields
	// indexed holds the encoded keys of the latest index, most recently sampled first.
	indexed []string
	// capacity estimates the number of keys that fit into an index. It is zero until the first index is built.
	capacity int64
	// sampled holds the keys that were sampled since then, and distinct holds the same keys as a set.
	sampled  []string
	distinct map[string]struct{}
}

// sampleDue counts a miss, and reports whether its key should be passed to add.
func (h *hotKeys) sampleDue() bool {
	// The hash keeps a loop over a multiple of missSampling keys from sampling the same keys each time.
	return h.misses.Add(1)*2654435761>>16%missSampling == 0
}

// add records a key, and reports whether a new index is due. The work of building it is then at most three lookups for
// each sample.
func (h *hotKeys) add(key string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	due := max(minHotSamples, len(h.indexed)/2)
	if len(h.sampled) < 2*due {
		if h.distinct == nil {
			h.distinct = make(map[string]struct{})
		}
		h.sampled, h.distinct[key] = append(h.sampled, key), struct{}{}
	}
	if len(h.sampled) < due && (len(h.sampled) < minHotSamples || !h.repeatsLocked()) {
		return false
	}
	if h.scatteredLocked() {
		h.sampled, h.distinct = nil, nil
		return false
	}
	return true
}

// scatteredLocked reports whether the misses are spread over so many keys that a new index would serve few of them. Among n
// samples of k equally likely keys, about n²/2k are repetitions.
func (h *hotKeys) scatteredLocked() bool {
	n := int64(len(h.sampled))
	repetitions := n - int64(len(h.distinct))
	return h.capacity > 0 && n*n/(2*(repetitions+1)) > maxScatter*h.capacity
}

// repeatsLocked reports whether one of the latest samples repeats the last one. A few hot keys then need not wait until
// they amount to half of a large index.
func (h *hotKeys) repeatsLocked() bool {
	last := len(h.sampled) - 1
	return len(h.sampled) >= len(h.indexed)/64 && slices.Contains(h.sampled[last+1-minHotSamples:last], h.sampled[last])
}

// fill calls add for the rows of the next index, until add returns false or the index has reached limit bytes. It returns the size.
func (h *hotKeys) fill(table *replica.Table, limit int64, add func(replica.Row) bool) (size int64) {
	h.mu.Lock()
	candidates := append(h.sampled, h.indexed...)
	h.sampled, h.distinct = nil, nil
	h.mu.Unlock()
	var kept []string
	seen := make(map[string]bool, len(candidates))
	for _, key := range candidates {
		if seen[key] {
			continue
		}
		seen[key] = true
		row, ok := table.Get(key)
		if !ok {
			continue
		}
		// The second overhead is for the key in h.indexed.
		size += int64(len(row.Key)+len(row.Value.Data)) + 2*indexEntryOverhead
		if size > limit || !add(row) {
			break
		}
		kept = append(kept, row.Key)
	}
	h.mu.Lock()
	h.indexed, h.capacity = kept, int64(len(kept))*limit/max(size, 1)
	h.mu.Unlock()
	return min(size, limit)
}
