package jobqueue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// A handler has as long as its timeout to react to it, within these limits.
const minOverrun, maxOverrun = time.Second, 5 * time.Second

// watchTimeout logs the attempt and adds it to the node's status if it ignores its timeout. The caller must call stop when
// the handler has returned.
func (a *attempt) watchTimeout(timeout time.Duration) (stop func()) {
	started, forget := time.Now(), make(chan func(), 1)
	timer := time.AfterFunc(timeout+min(max(timeout, minOverrun), maxOverrun), func() {
		a.logger().Error("a job's handler has ignored its timeout, and keeps its job and its worker", "timeout", timeout)
		forget <- addOverdueHandler(a.job.claimer.Collection.Local)
	})
	return func() {
		if !timer.Stop() {
			(<-forget)()
			a.logger().Info("a job's handler has returned after its timeout", "duration", time.Since(started))
		}
	}
}

// overdueHandlers is the service that lists such handlers in the status of a node. It is safe for concurrent use.
type overdueHandlers struct {
	mu     sync.Mutex
	counts map[string]int // by the description of the collection
}

// addOverdueHandler counts a handler of a collection until the returned function is called.
func addOverdueHandler(i *engine.Local) (forget func()) {
	s, err := node.Attach(i.Node, "overdue handlers", func(*node.Node) (*overdueHandlers, error) {
		return &overdueHandlers{counts: make(map[string]int)}, nil
	})
	if err != nil { // the node is closed
		return func() {}
	}
	collection := fmt.Sprintf("the %s %q", i.Kind.Name, i.Name)
	s.add(collection, 1)
	return func() { s.add(collection, -1) }
}

func (s *overdueHandlers) add(collection string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[collection] += n
	if s.counts[collection] == 0 {
		delete(s.counts, collection)
	}
}

// Describe implements node.Service.
func (s *overdueHandlers) Describe(n *status.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, collection := range slices.Sorted(maps.Keys(s.counts)) {
		reason.AddNote(n, status.CodeHandlerOverdue, fmt.Sprintf("handlers of %s are still running after their timeout: %d", collection, s.counts[collection]))
	}
}

// Close implements node.Service.
func (*overdueHandlers) Close(context.Context) error { return nil }

// Kill implements node.Service.
func (*overdueHandlers) Kill() {}
