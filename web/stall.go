package web

import (
	"net/http"
	"sync"
	"time"

	nodememory "github.com/mosaik-go/mosaik/internal/policy/memory"
)

// stallTimeout replaces the write timeout of a subscriber while the memory is full. The memory that a stalled subscriber
// holds is therefore released before the node rejects writes.
const stallTimeout = nodememory.Grace / 3

// stallGuard is a response that applies stallTimeout. A blocked subscriber keeps data alive that no budget counts: events that
// its feed has dropped, or an old version of a whole collection.
type stallGuard struct {
	http.ResponseWriter
	budget *nodememory.Budget

	mu    sync.Mutex
	since time.Time // start of the write in progress; zero if there is none
	timer *time.Timer
}

// Unwrap supports http.ResponseController.
func (g *stallGuard) Unwrap() http.ResponseWriter { return g.ResponseWriter }

// Write implements io.Writer.
func (g *stallGuard) Write(p []byte) (int, error) {
	g.begin()
	defer g.end()
	return g.ResponseWriter.Write(p)
}

// FlushError supports http.ResponseController.
func (g *stallGuard) FlushError() error {
	g.begin()
	defer g.end()
	return http.NewResponseController(g.ResponseWriter).Flush()
}

func (g *stallGuard) begin() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.since = time.Now()
	if g.timer == nil {
		g.timer = time.AfterFunc(stallTimeout, g.check)
	} else {
		g.timer.Reset(stallTimeout)
	}
}

func (g *stallGuard) end() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.since = time.Time{}
	g.timer.Stop()
}

// check interrupts a blocked write if the memory is full.
func (g *stallGuard) check() {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.since.IsZero() || time.Since(g.since) < stallTimeout: // The write has completed in the meantime.
	case g.budget.Full():
		_ = http.NewResponseController(g.ResponseWriter).SetWriteDeadline(g.since) // If deadlines are unsupported, the server's timeouts apply.
	default:
		g.timer.Reset(stallTimeout / 2)
	}
}
