package discovery

import (
	"sync"

	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// maxExitWatches limits how many local processes are watched at a time.
const maxExitWatches = 1024

// exitWatcher tracks the connected peers on this host whose processes are being watched. A process exit is detected
// immediately and is conclusive, whereas a broken connection may recover.
type exitWatcher struct {
	mu      sync.Mutex
	watched map[peerInstance]bool
}

// peerInstance identifies one incarnation of a peer.
type peerInstance struct {
	peer        PeerID
	incarnation transport.Incarnation
}

// onConnected notifies the registry loop of a connection to a peer that may run on this host.
func (r *hostRegistry) onConnected(l peerInstance) {
	if r == nil {
		return
	}
	select {
	case r.arrived <- l:
	default: // the next registry poll finds the peer
	}
}

// watchPeer watches the peer's process if the registry lists it. It reports whether the registry has this incarnation
// or a later incarnation.
func (r *hostRegistry) watchPeer(l peerInstance) (found bool) {
	for _, reg := range r.regs {
		if f, ok := reg.Find(l.peer); ok {
			r.watchProcess(f)
			found = found || f.Incarnation >= int64(l.incarnation) // otherwise the file is from an earlier run
		}
	}
	return found
}

// watchProcess starts a goroutine that waits for the process of a connected peer to exit.
func (r *hostRegistry) watchProcess(f local.Entry) {
	l := peerInstance{f.Addr.ID, transport.Incarnation(f.Incarnation)}
	if l.incarnation == 0 || !f.Watchable() || !r.d.host.Connected(l.peer) || !r.exits.add(l) {
		return
	}
	r.d.loops.Go(func() {
		defer r.exits.remove(l)
		if f.AwaitExit(r.d.loopCtx) {
			r.d.conns.onProcessExit(l)
		}
	})
}

// add registers a watch. It returns false if the instance is already watched or the limit is reached.
func (e *exitWatcher) add(l peerInstance) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.watched[l] || len(e.watched) >= maxExitWatches {
		return false
	}
	if e.watched == nil {
		e.watched = make(map[peerInstance]bool)
	}
	e.watched[l] = true
	return true
}

func (e *exitWatcher) remove(l peerInstance) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.watched, l)
}

// onProcessExit marks a peer as lost after its process has exited. The peer stays in the catalog briefly, because
// services may still have to read its last messages.
func (c *connMonitor) onProcessExit(l peerInstance) {
	c.d.host.ReportExit(l.peer, l.incarnation)
	if !backoff.Sleep(c.d.loopCtx, inboundGrace) {
		return
	}
	if c.d.store.markLost(l.peer, l.incarnation) {
		c.d.log.Info("peer lost", "peer", l.peer, "err", "its process on this host has exited")
		c.presumeDead(l, 0)
	}
}
