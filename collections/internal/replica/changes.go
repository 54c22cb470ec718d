package replica

import "sort"

// ChangeKind is the kind of a change.
type What uint8

// The kinds of changes, with the fields of [Change] that they use.
const (
	WasPut      What = iota + 1 // Key, New, Old if there was a row; for queues also Rank and OldRank
	WasDeleted                  // Key, Old
	WasExpired                  // Key, Old
	WasEvicted                  // Key, Old
	WasCleared                  // all rows were removed
	WasInserted                 // Index, New
	WasReplaced                 // Index, New, Old
	WasRemoved                  // Index, Old
)

// Change is one change of the rows.
type Change struct {
	Version  uint64
	What     What
	Key      string
	Rank     string // priority in a queue
	OldRank  string // previous priority, or the priority of a removed row
	At       int    // position in a list
	Expires  int64  // expiry of New on the group's clock, in Unix nanoseconds; zero means never
	New, Old Value
}

// size estimates the memory that a change uses, in bytes.
func (c *Change) size() int {
	return 160 + len(c.Key) + len(c.Rank) + len(c.New.Data) + len(c.Old.Data)
}

const (
	changesMost = 16 << 10 // maximum number of retained changes
	changesSize = 4 << 20  // maximum memory of the retained changes, in bytes

	blockMost = changesMost / 64 // maximum number of changes in a block
	blockSize = changesSize / 64 // memory of a block, in bytes, at which a new block is started
)

// changeLog retains the latest changes of a collection in blocks. It drops the oldest block when it exceeds its limits.
type Changes struct {
	floor  uint64 // all changes after this version are available
	blocks []block
	len    int // number of changes in all blocks
	size   int // memory of all blocks, in bytes
}

type block struct {
	list []Change // never reallocated, because readers share it
	size int
}

// add appends a change. The result is valid until the next call.
func (c *Changes) add(x Change) *Change {
	b := c.last()
	b.list = append(b.list, x)
	size := x.size()
	b.size, c.size, c.len = b.size+size, c.size+size, c.len+1
	kept := &b.list[len(b.list)-1]
	for c.size > changesSize || c.len > changesMost {
		c.drop()
	}
	return kept
}

// last returns a block with room for another change.
func (c *Changes) last() *block {
	n := len(c.blocks)
	if n > 0 {
		if b := &c.blocks[n-1]; len(b.list) < cap(b.list) && b.size < blockSize {
			return b
		}
	}
	room := 4 // most collections are small
	if n > 0 {
		room = min(2*cap(c.blocks[n-1].list), blockMost)
	}
	c.blocks = append(c.blocks, block{list: make([]Change, 0, room)})
	return &c.blocks[n]
}

// drop removes the oldest block. Changes of the same command in the next block are no longer available
// either.
func (c *Changes) drop() {
	b := &c.blocks[0]
	c.floor = b.list[len(b.list)-1].Version
	c.size, c.len = c.size-b.size, c.len-len(b.list)
	*b = block{}
	c.blocks = c.blocks[1:]
}

// after returns the changes after a version. The caller must not modify them. It returns false if some of them were
// dropped.
func (c *Changes) after(version uint64) ([]Change, bool) {
	if version < c.floor {
		return nil, false
	}
	first := sort.Search(len(c.blocks), func(i int) bool {
		list := c.blocks[i].list
		return list[len(list)-1].Version > version
	})
	if first == len(c.blocks) {
		return nil, true
	}
	list := c.blocks[first].list
	out := list[sort.Search(len(list), func(i int) bool { return list[i].Version > version }):len(list):len(list)]
	for _, b := range c.blocks[first+1:] {
		out = append(out, b.list...)
	}
	return out, true
}
