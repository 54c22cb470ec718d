package replica

import (
	"math"
	"sort"
	"sync/atomic"
)

// ChangeKind is the kind of a change.
type ChangeKind uint8

// The kinds of changes, with the fields of [Change] that they use.
const (
	ChangePut      ChangeKind = iota + 1 // Key, New, Old if there was a row; for queues also Priority and OldPriority
	ChangeDeleted                        // Key, Old
	ChangeExpired                        // Key, Old
	ChangeEvicted                        // Key, Old
	ChangeCleared                        // all rows were removed
	ChangeInserted                       // Index, New
	ChangeReplaced                       // Index, New, Old
	ChangeRemoved                        // Index, Old
)

// Change is one change of the rows.
type Change struct {
	Version     uint64
	Kind        ChangeKind
	Key         string
	Priority    string // priority in a queue
	OldPriority string // previous priority, or the priority of a removed row
	Index       int    // position in a list
	Expires     int64  // expiry of New on the group's clock, in Unix nanoseconds; zero means never
	New, Old    Value
}

// Size estimates the memory that a change uses, in bytes.
func (c *Change) Size() int {
	return changeOverhead + len(c.Key) + len(c.Priority) + len(c.New.Data) + len(c.Old.Data)
}

const (
	changeOverhead = 160 // memory of a change without its strings, in bytes

	maxChanges     = 16 << 10 // maximum number of retained changes
	maxChangeBytes = 4 << 20  // maximum memory of the retained changes, in bytes, without changeLog.large

	largeChangeBytes = maxChangeBytes / 2 // memory of a change, in bytes, above which it becomes changeLog.large

	maxBlockLen   = maxChanges / 64     // maximum number of changes in a block
	maxBlockBytes = maxChangeBytes / 64 // memory of a block, in bytes, at which a new block is started
)

// changeLog retains the latest changes of a collection in blocks. It drops the oldest block when it exceeds its limits.
type changeLog struct {
	floor  uint64 // all changes after this version are available
	blocks []*block
	spare  *block // a dropped block that is empty and can be reused, or nil
	len    int    // number of changes in all blocks
	size   int    // memory of all blocks, in bytes
	extra  int    // bytes by which the limits are raised; see RetainMore
	// large is the latest change above largeChangeBytes. It does not count toward the limit, which it may exceed on its own.
	large struct {
		block *block
		size  int
	}
	// replaced is the total size of the old values of all changes, in bytes.
	replaced int64
	// dropped holds the shifts of dropped changes, for the listings of a list.
	dropped shiftLog
	// disabled is set if nothing reads the changes.
	disabled bool
}

type block struct {
	list []Change // never reallocated, because readers share it
	size int
	// shared is set once a reader has received a part of list. The block is then never reused.
	shared atomic.Bool
}

// add appends a change. The result is valid until the next call.
func (c *changeLog) add(x *Change) *Change {
	b := c.last()
	b.list = append(b.list, *x)
	size := x.Size()
	b.size += size
	c.size += size
	c.len++
	c.replaced += int64(len(x.Old.Data))
	kept := &b.list[len(b.list)-1]
	if size > largeChangeBytes {
		c.large.block, c.large.size = b, size
	}
	for c.size-c.large.size > maxChangeBytes+c.extra || c.len > maxChanges+c.extra/changeOverhead {
		c.drop()
	}
	return kept
}

// last returns a block with room for another change.
func (c *changeLog) last() *block {
	n := len(c.blocks)
	if n > 0 {
		if b := c.blocks[n-1]; len(b.list) < cap(b.list) && b.size < maxBlockBytes {
			return b
		}
	}
	capacity := 4 // most collections are small
	if n > 0 {
		capacity = min(2*cap(c.blocks[n-1].list), maxBlockLen)
	}
	b := c.spare
	if b == nil || cap(b.list) < capacity {
		b = &block{list: make([]Change, 0, capacity)}
	}
	c.blocks, c.spare = append(c.blocks, b), nil
	return b
}

// drop removes the oldest block. Changes of the same command in the next block are no longer available
// either.
func (c *changeLog) drop() {
	b := c.blocks[0]
	c.dropped.add(b.list)
	c.floor = b.list[len(b.list)-1].Version
	c.size, c.len = c.size-b.size, c.len-len(b.list)
	if c.large.block == b {
		c.large.block, c.large.size = nil, 0
	}
	c.blocks[0] = nil
	c.blocks = c.blocks[1:]
	if len(c.blocks) > 0 && !b.shared.Load() { // the last block holds the result of add
		clear(b.list)
		b.list = b.list[:0]
		b.size = 0
		c.spare = b
	}
}

// firstBlockAfter returns the index of the first block with a change after a version, or the number of blocks.
func (c *changeLog) firstBlockAfter(version uint64) int {
	return sort.Search(len(c.blocks), func(i int) bool {
		list := c.blocks[i].list
		return list[len(list)-1].Version > version
	})
}

// after returns the changes after a version. The caller must not modify them. It returns false if some of them were
// dropped.
func (c *changeLog) after(version uint64) ([]Change, bool) {
	if version < c.floor {
		return nil, false
	}
	first := c.firstBlockAfter(version)
	if first == len(c.blocks) {
		return nil, true
	}
	c.blocks[first].shared.Store(true)
	list := c.blocks[first].list
	out := list[sort.Search(len(list), func(i int) bool { return list[i].Version > version }):len(list):len(list)]
	for _, b := range c.blocks[first+1:] {
		out = append(out, b.list...)
	}
	return out, true
}

// RetainMore raises the limit on the retained changes by a size in bytes, but by no more than it takes to replace each row once. It
// must not run concurrently with Apply.
func (r *Replica) RetainMore(bytes int64) {
	if bytes > 0 {
		bytes = min(bytes, 2*(r.Size()+changeOverhead*int64(r.Len())), math.MaxInt/2) // a change holds the old value and the new one
	}
	r.changes.extra = int(bytes)
}

// TrimChanges drops the oldest changes until the rest fit into a size in bytes. It must not run concurrently with readers of
// the changes.
func (r *Replica) TrimChanges(bytes int64) {
	for int64(r.changes.size) > bytes {
		r.changes.drop()
	}
}

// ChangeBytes estimates the memory of the retained changes.
func (r *Replica) ChangeBytes() int64 { return int64(r.changes.size) }

// ReplacedBytes returns the total size of the values that changes of single rows have replaced or removed.
func (r *Replica) ReplacedBytes() int64 { return r.changes.replaced }
