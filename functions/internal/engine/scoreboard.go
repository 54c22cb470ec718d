package engine

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/health"
	"github.com/mosaik-go/mosaik/status"
)

// handlerHealth is what this node has observed of one handler. The mutex of its scoreboard guards the fields that are not
// atomic.
type handlerHealth struct {
	health.Record
	inFlight    atomic.Int64 // attempts of all callers on this node
	lastError   uint64       // code of the latest error
	saturatedAt time.Time    // time of the latest success after which the handler had no free slot
}

// measured reports whether the handler has a response time. h may be nil.
func (h *handlerHealth) measured() bool { return h != nil && h.Measured() }

// slowerThan is like SlowerThan, but h and o may be nil.
func (h *handlerHealth) slowerThan(o *handlerHealth) bool {
	return h != nil && o != nil && h.SlowerThan(&o.Record)
}

// failure returns the reason why a failing handler is avoided.
func (h *handlerHealth) failure() error {
	return reason.NewError(status.CodeHandlerFailing, h.Reason()+" ("+wire.CodeName(h.lastError)+")")
}

// scoreboard holds the health of the handlers of one function. All callers on a node share it, and it outlives them, so
// that a caller that makes a single call also avoids a broken handler.
type scoreboard struct {
	name    string        // of the function
	avoided metric.Number // times that a handler was marked as failing
	callers int           // number of open callers; guarded by the service's mutex

	strictCallers atomic.Int64 // number of open callers with AvoidRejecting

	mu       sync.Mutex // guards the following fields; locked after the mutex of the service or of a caller
	handlers map[id.PeerID]*handlerHealth
	calls    uint64 // number of choices between handlers
}

// healthOf returns the health of a handler, and creates it if necessary.
func (b *scoreboard) healthOf(peer id.PeerID) *handlerHealth {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.handlers[peer] == nil {
		b.handlers[peer] = new(handlerHealth)
	}
	return b.handlers[peer]
}

// failing returns the reason for each failing handler, or nil if there is no alternative to them.
func (b *scoreboard) failing() map[id.PeerID]error {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := make(map[id.PeerID]error)
	for peer, h := range b.handlers {
		if h.Failing() {
			out[peer] = h.failure()
		}
	}
	if len(out) == len(b.handlers) {
		return nil
	}
	return out
}

// describeScoreboardsLocked returns the status of the functions that have failing handlers but no open caller. For
// example, the caller of an HTTP request is open only during that request.
func (s *Service) describeScoreboardsLocked() (out []status.Function) {
	for function, b := range s.scoreboards {
		if failing := b.failing(); b.callers == 0 && len(failing) > 0 {
			f := status.Function{ID: function, Name: b.name, Node: s.self, Online: true}
			s.setRefusals(&f, failing)
			out = append(out, f)
		}
	}
	return out
}

// openScoreboardLocked returns the scoreboard for a new caller of a function.
func (s *Service) openScoreboardLocked(function id.ID, name string) *scoreboard {
	b := s.scoreboards[function]
	if b == nil {
		b = &scoreboard{name: name, handlers: make(map[id.PeerID]*handlerHealth)}
		s.scoreboards[function] = b
	}
	if b.callers == 0 {
		s.metrics.scoreboards.Add(metric.Key{Name: metric.Label(name, function), ID: function.Short()}, b)
	}
	b.callers++
	return b
}

// pruneScoreboardLocked forgets the nodes that no longer serve a function. It removes a scoreboard that has neither
// handlers nor callers. The metric outlives the callers only if it is not zero.
func (s *Service) pruneScoreboardLocked(function id.ID) {
	b := s.scoreboards[function]
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.handlers, func(peer id.PeerID, _ *handlerHealth) bool {
		info, known := s.peer(peer)
		return !known || !info.HasFunction(function)
	})
	if b.callers == 0 && (len(b.handlers) == 0 || b.avoided.Get() == 0) {
		s.metrics.scoreboards.Remove(b)
	}
	if b.callers == 0 && len(b.handlers) == 0 {
		delete(s.scoreboards, function)
	}
}
