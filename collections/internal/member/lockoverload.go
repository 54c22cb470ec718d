package member

import (
	"fmt"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// minReportedRejections keeps occasional timeouts out of the status.
const minReportedRejections = 10

// lockRejections counts the calls of a node and its clients that a busy lock could not serve in time. It is safe for concurrent use.
type lockRejections struct {
	total   metric.Number
	recent  overload.Rejections
	lastKey atomic.Pointer[string]
}

// recordLockRejection counts a batch if it is the failed last attempt of a waiter: a Grant, and the command that removes its turn.
func (c *member) recordLockRejection(batch []replica.Command, results []*exchange.Reply) {
	isLastAttempt := len(results) == 2 && batch[0].WaitsForGrant() && batch[1].Turn == batch[0].Turn
	if !isLastAttempt || results[0].Problem != replica.MustWait {
		return
	}
	ahead, held := c.waitStatus(batch[0])
	firstWaiterIsStuck := held <= 0 && ahead.First != 0 && replica.TurnAge(ahead.First, int64(ahead.LastGrant)) <= 0
	if firstWaiterIsStuck {
		return // the key has not been granted since that waiter arrived, so it has probably crashed
	}
	r := &c.instance.metrics.lockRejections
	r.lastKey.Store(new(c.Coder.KeyText(string(batch[0].Do[0].Key))))
	r.total.Inc()
	r.recent.Add()
}

// overloadNote describes the recent rejections of a lock, or is empty. It omits the key if access to the lock is restricted.
func (i *instance) overloadNote() string {
	r := &i.metrics.lockRejections
	n := r.recent.Recent()
	if n < minReportedRejections {
		return ""
	}
	note := fmt.Sprintf("the %s %q was too busy to serve %d calls before their deadlines", i.Kind.Name, i.Name, n)
	if i.Kind == engine.KindKeyedLock && !i.secret && !i.tickets {
		note += fmt.Sprintf("; the latest was for the key %.80q", *r.lastKey.Load())
	}
	return note
}
