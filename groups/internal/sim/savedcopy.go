package sim

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// saveCopy handles an EventSaveCopy. Saving takes some time, and one attempt in ten fails.
func (n *Node) saveCopy(x *core.Event) {
	q := &core.Request{Kind: core.RequestCopySaved, History: x.From}
	if n.w.Rng.IntN(10) == 0 {
		q.Failure = "the disk is full"
	}
	n.w.After(time.Duration(n.w.Rng.Int64N(int64(time.Second))), func() {
		n.do(func() { n.eng.HandleRequest(n.clock(), q) })
	})
}
