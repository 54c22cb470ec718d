package member

import (
	"maps"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// This file serves the tests that open handles with package collections.

const IndexEntryOverhead, MaxStatusError, ScrapeTimeout = indexEntryOverhead, maxStatusError, scrapeTimeout

var MaxFullIndex, MaxHotIndex = &maxFullIndex, &maxHotIndex

// IndexState describes an index. Entries is nil unless the index is complete and maps int to int.
type IndexState struct {
	Complete, HotOnly bool
	Entries           map[int]int
}

// Indexes describes the indexes of a handle's replica.
func Indexes(handle any) (all []IndexState) {
	bridge.Collections.Replica(handle).(*member).inspect(func(m *stateMachine) {
		for _, x := range m.indexes() {
			s := IndexState{Complete: x.complete.Load(), HotOnly: x.hotOnly}
			if s.Complete {
				if ints, ok := x.values.(*coding.IndexMapOf[int, int]); ok {
					s.Entries = maps.Clone(ints.Entries)
				}
			}
			all = append(all, s)
		}
	})
	return all
}

// LastRow returns the last row of a map's replica, and the estimated size of an index of all rows.
func LastRow(handle any) (row replica.Row, indexSize int64) {
	c := bridge.Collections.Replica(handle).(*member)
	c.inspect(func(m *stateMachine) {
		for row = range m.data.Table().Range("", "") {
		}
		indexSize = fullIndexSize(m.data, c.Types)
	})
	return row, indexSize
}

// SetNotify replaces the function that a handle's replica calls for the events on keys.
func SetNotify(handle any, notify func(key string)) {
	bridge.Collections.Replica(handle).(*member).inspect(func(m *stateMachine) { m.data.Notify = notify })
}
