package discovery

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// maxExitWatches limits how many local processes are watched at a time, and how many peers in each process.
const maxExitWatches = 1024

// exitSweepInterval is the time between checks for watched peers that have closed.
const exitSweepInterval = 10 * time.Second

// exitWatcher tracks the connected peers on this host whose processes are being watched. A process exit is detected
// immediately and is conclusive, whereas a broken connection may recover.
type exitWatcher struct {
	mu      sync.Mutex
	watches []*exitWatch
}

// exitWatch is the watch on one process. The peers in that process share its goroutine and its file descriptor.
type exitWatch struct {
	entry local.Entry
	stop  context.CancelFunc
	// peers is true for each peer that had closed at the last sweep. It is guarded by exitWatcher.mu.
	peers map[peerInstance]bool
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

// watchProcess ensures that a goroutine waits for the process of a connected peer to exit.
func (r *hostRegistry) watchProcess(f local.Entry) {
	l := peerInstance{f.Addr.ID, transport.Incarnation(f.Incarnation)}
	if l.incarnation == 0 || !f.Watchable() || !r.d.host.Connected(l.peer) {
		return
	}
	e := &r.exits
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(e.watches, func(w *exitWatch) bool { return w.entry.SameProcess(f) })
	switch {
	case i >= 0 && len(e.watches[i].peers) < maxExitWatches:
		e.watches[i].peers[l] = false
	case i < 0 && len(e.watches) < maxExitWatches:
		ctx, stop := context.WithCancel(r.d.loopCtx)
		w := &exitWatch{entry: f, stop: stop, peers: map[peerInstance]bool{l: false}}
		e.watches = append(e.watches, w)
		r.d.loops.Go(func() {
			defer stop()
			if f.AwaitExit(ctx) {
				r.refreshRunning() // an earlier list may lack a node that has replaced the exited one
				r.d.conns.onProcessExit(e.remove(w))
			}
		})
	}
}

// remove unregisters a watch and returns its peers.
func (e *exitWatcher) remove(w *exitWatch) []peerInstance {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.watches = slices.DeleteFunc(e.watches, func(o *exitWatch) bool { return o == w })
	return slices.Collect(maps.Keys(w.peers))
}

// sweep forgets the peers that have closed, and stops the watches without peers. It keeps a closed peer until the next sweep, so
// that the services still learn of a process that exits right after closing its node.
func (e *exitWatcher) sweep(hasClosed func(peerInstance) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, w := range e.watches {
		for l, hadClosed := range w.peers {
			w.peers[l] = hasClosed(l)
			if hadClosed && w.peers[l] {
				delete(w.peers, l)
			}
		}
		if len(w.peers) == 0 {
			w.stop()
		}
	}
	e.watches = slices.DeleteFunc(e.watches, func(w *exitWatch) bool { return len(w.peers) == 0 })
}

// hasClosed reports whether an instance has left both the catalog and the registry. A peer that hangs stays in the registry.
func (r *hostRegistry) hasClosed(l peerInstance) bool {
	if rec := r.d.store.record(l.peer); rec != nil && rec.Entry.Start == int64(l.incarnation) {
		return false
	}
	return !slices.ContainsFunc(r.regs, func(reg *local.Registry) bool {
		f, ok := reg.Find(l.peer)
		return ok && f.Incarnation == int64(l.incarnation)
	})
}

// onProcessExit marks peers as lost after their process has exited. The peers stay in the catalog briefly, because
// services may still have to read their last messages.
func (c *connMonitor) onProcessExit(peers []peerInstance) {
	for _, l := range peers {
		c.d.host.ReportExit(l.peer, l.incarnation)
	}
	if !backoff.Sleep(c.d.loopCtx, inboundGrace) {
		return
	}
	for _, l := range peers {
		c.d.store.markExited(l)
		if c.d.store.markLost(l.peer, l.incarnation) {
			c.d.log.Info("peer lost", "peer", l.peer, "err", "its process on this host has exited")
			c.presumeDead(l, 0)
		}
	}
}
