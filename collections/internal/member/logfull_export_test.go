package member

import (
	"context"
	"strings"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// discardedParts is a replica.PartStore that stores nothing.
type discardedParts struct{}

func (discardedParts) Put(uint64, []byte) {}
func (discardedParts) Delete(uint64)      {}

// FillLog appends to the replica of a log until about room bytes are left. It bypasses the group and discards the
// items, which saves seconds and 1 GiB of memory. The log must have an item and only one member, and cannot be read
// afterwards.
func FillLog(handle any, room int64) {
	c := bridge.Collections.Replica(handle).(*member)
	const maxItemSize = 1_000_000 // four items nearly fill a part, which saves a copy
	zeros := make([]byte, maxItemSize)
	appendOf := func(size int64) replica.Command {
		return replica.NewCommand(c.Types.Digest(), replica.AppendOp(replica.Text(replica.AppendItem(nil, zeros[:size])), ""))
	}
	largest := appendOf(maxItemSize)
	c.inspect(func(m *stateMachine) {
		r := m.data
		r.Log().Store = discardedParts{}
		for range (r.Quota()-room-r.Size())/maxItemSize - 1 {
			r.Apply(r.Applied(), &largest)
		}
		for range 2 { // less than two items are missing
			r.Apply(r.Applied(), new(appendOf(min(max(r.Quota()-room-r.Size(), 0), maxItemSize))))
		}
	})
}

// AdmitAppends checks a batch of appends with the given sizes against the limit of a log, and does not execute it. The
// size zero stands for a command that is not an append.
func AdmitAppends(ctx context.Context, handle any, sizes []int) error {
	p := &proposal{kind: clientBatch, batch: make([]replica.Command, len(sizes))}
	for i, size := range sizes {
		if size > 0 {
			p.batch[i] = replica.NewCommand(0, replica.AppendOp(replica.Text(strings.Repeat("x", size)), ""))
		}
	}
	return bridge.Collections.Replica(handle).(*member).admitAppends(ctx, p)
}
