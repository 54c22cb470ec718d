package mergetest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// kind is a type of group.
type kind string

const (
	kindMap     kind = "map"
	kindList    kind = "list"
	kindQueue   kind = "queue"
	kindLog     kind = "log"
	kindJournal kind = "journal" // a user's own state machine
)

// action is a type of write.
type action string

const (
	put      action = "put"      // adds an item, or overwrites a key of a map
	transact action = "transact" // adds an item to a list in a transaction, which no merge can apply again
	remove   action = "remove"   // deletes a key of a map or a queue
	clearAll action = "clear"
	trim     action = "trim" // adds an item to a log, and removes all earlier items

	// The following actions select their item by position.

	pop      action = "pop"      // takes the first item of a list or a queue
	removeAt action = "removeAt" // takes the item in the middle of a list
	claim    action = "claim"    // takes a job and holds it
	complete action = "complete" // takes a job and completes it
)

func (a action) byPosition() bool { return a == pop || a == removeAt || a == claim || a == complete }

// write is a call that changes a group. For an action by position, key is the item that the caller has received.
type write struct {
	action     action
	key, value string
}

// item is an entry of a map, or an item of another kind. Those items have unique keys and no value, except for jobs that are not ready.
type item struct{ key, value string }

// delivered is the value of a job that is taken or is a dead letter.
const delivered = "delivered"

// state is the content of a group. Maps and queues are sorted by key.
type state []item

func (s state) index(key string) int {
	return slices.IndexFunc(s, func(it item) bool { return it.key == key })
}

func (s state) has(key string) bool { return s.index(key) >= 0 }

func (s state) sorted() state {
	return slices.SortedFunc(slices.Values(s), func(a, b item) int { return cmp.Compare(a.key, b.key) })
}

// equalsReleased reports whether s equals another state, except that jobs that were delivered there may be ready again.
func (s state) equalsReleased(other state) bool {
	return slices.EqualFunc(s, other, func(a, b item) bool { return a.key == b.key && (a.value == b.value || b.value == delivered) })
}

// after returns the state after some writes.
func (s state) after(k kind, writes ...write) state {
	s = slices.Clone(s)
	for _, w := range writes {
		if w.action == clearAll || w.action == trim {
			s = nil
		}
		if i := s.index(w.key); i >= 0 {
			s = slices.Delete(s, i, i+1)
		}
		switch w.action {
		case put, transact, trim:
			s = append(s, item{w.key, w.value})
		case claim:
			s = append(s, item{w.key, delivered})
		}
	}
	if k == kindMap || k == kindQueue {
		return s.sorted()
	}
	return s
}

// changedKeys returns the keys that differ between two states.
func changedKeys(a, b state) []string {
	keys := make(map[string]bool)
	for _, it := range slices.Concat(a, b) {
		if !slices.Contains(a, it) || !slices.Contains(b, it) {
			keys[it.key] = true
		}
	}
	return slices.Collect(maps.Keys(keys))
}

// series returns n writes with the keys prefix000, prefix001 and so on.
func series(a action, prefix string, n int) (writes []write) {
	for i := range n {
		writes = append(writes, write{action: a, key: fmt.Sprintf("%s%03d", prefix, i)})
	}
	return writes
}

// withValue returns a copy of writes in which all have one value.
func withValue(writes []write, value string) []write {
	writes = slices.Clone(writes)
	for i := range writes {
		writes[i].value = value
	}
	return writes
}
