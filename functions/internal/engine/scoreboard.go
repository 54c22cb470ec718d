package engine

import (
	"maps"
	"sync"

	"github.com/mosaik-go/mosaik/id"
)

// scoreboard holds the health of the handlers of one function. All callers on a node share it, and it outlives them, so
// that a caller that makes a single call also avoids a broken handler.
type scoreboard struct {
	callers int // number of open callers; guarded by the service's mutex

	mu       sync.Mutex // guards the following fields; locked after the mutex of the service or of a caller
	handlers map[id.PeerID]*health
	calls    uint64 // number of choices between handlers
}

// healthOf returns the health of a handler, and creates it if necessary.
func (b *scoreboard) healthOf(peer id.PeerID) *health {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.handlers[peer] == nil {
		b.handlers[peer] = new(health)
	}
	return b.handlers[peer]
}

// openScoreboardLocked returns the scoreboard for a new caller of a function.
func (s *Service) openScoreboardLocked(function id.ID) *scoreboard {
	b := s.scoreboards[function]
	if b == nil {
		b = &scoreboard{handlers: make(map[id.PeerID]*health)}
		s.scoreboards[function] = b
	}
	b.callers++
	return b
}

// pruneScoreboardLocked forgets the nodes that no longer serve a function. It removes a scoreboard that has neither
// handlers nor callers.
func (s *Service) pruneScoreboardLocked(function id.ID) {
	b := s.scoreboards[function]
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.handlers, func(peer id.PeerID, _ *health) bool {
		info, known := s.peer(peer)
		return !known || !info.HasFunction(function)
	})
	if b.callers == 0 && len(b.handlers) == 0 {
		delete(s.scoreboards, function)
	}
}
