package discovery

import (
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// maxExitWatches limits how many local processes are watched at a time.
const watchesMost = 1024

// exitWatcher tracks the connected peers on this host whose processes are being watched. A process exit is detected
// immediately and is conclusive, whereas a broken connection may recover.
type ends struct {
	mu      sync.Mutex
	watched map[life]bool
}

// peerInstance identifies one incarnation of a peer.
type life struct {
	peer        PeerID
	incarnation transport.Incarnation
}

// onConnected notifies the registry loop of a connection to a peer that may run on this host.
func (s *hostRegistry) connected(l life) {
	if s == nil {
		return
	}
	select {
	case s.arrived <- l:
	default: // the next registry poll finds the peer
	}
}

// watchPeer watches the peer's process if the registry lists it. It reports whether the registry has this incarnation
// or a later incarnation.
func (s *hostRegistry) find(l life) (found bool) {
	for _, reg := range s.regs {
		if f, ok := reg.Find(l.peer); ok {
			s.watch(f)
			found = found || f.Life >= int64(l.incarnation) // otherwise the file is from an earlier run
		}
	}
	return found
}

// watchProcess starts a goroutine that waits for the process of a connected peer to exit.
func (s *hostRegistry) watch(f local.Found) {
	l := life{f.Addr.ID, transport.Incarnation(f.Life)}
	if l.incarnation == 0 || !f.Watchable() || !s.d.host.Connected(l.peer) || !s.ends.begin(l) {
		return
	}
	s.d.loops.Go(func() {
		defer s.ends.end(l)
		if f.Ended(s.d.loopCtx) {
			s.d.processEnded(l)
		}
	})
}

// add registers a watch. It returns false if the instance is already watched or the limit is reached.
func (e *ends) begin(l life) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.watched[l] || len(e.watched) >= watchesMost {
		return false
	}
	if e.watched == nil {
		e.watched = make(map[life]bool)
	}
	e.watched[l] = true
	return true
}

func (e *ends) end(l life) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.watched, l)
}

// onProcessExit marks a peer as lost after its process has exited. The peer stays in the catalog briefly, because
// services may still have to read its last messages.
func (d *Discovery) processEnded(l life) {
	d.host.Ended(l.peer, l.incarnation)
	select {
	case <-time.After(callBack):
	case <-d.loopCtx.Done():
		return
	}
	if d.store.lose(l.peer, l.incarnation) {
		d.log.Info("peer lost", "peer", l.peer, "err", "its process on this host has exited")
		d.gone(l, 0)
	}
}
