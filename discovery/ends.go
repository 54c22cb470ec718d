package discovery

import (
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// watchesMost bounds the processes of this host that are watched at a time.
const watchesMost = 1024

// ends are the neighbours whose processes run on this host and are watched: the end of one is known at once, and for
// certain, while a broken connection may come up again.
type ends struct {
	mu      sync.Mutex
	watched map[life]bool
}

// life is one incarnation of a peer.
type life struct {
	peer        PeerID
	incarnation transport.Incarnation
}

// connected says that there is a connection to a peer, which may run on this host.
func (s *hostRegistry) connected(l life) {
	if s == nil {
		return
	}
	select {
	case s.arrived <- l:
	default: // the next look at the registry finds it
	}
}

// find watches the process of a peer if the registry has it. It reports whether it does.
func (s *hostRegistry) find(l life) (found bool) {
	for _, reg := range s.regs {
		if f, ok := reg.Find(l.peer); ok {
			s.watch(f)
			found = found || f.Life >= int64(l.incarnation) // else it is of a former life
		}
	}
	return found
}

// watch waits, beside the caller, for the end of a process that a connected peer runs in.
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

// begin reports whether this life is not watched yet, and there is room for one more.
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

// processEnded records that the process of a peer has ended. The peer stays in the catalog for a moment, since those
// who use it may have to read what it sent at the end.
func (d *Discovery) processEnded(l life) {
	d.host.Ended(l.peer, l.incarnation)
	select {
	case <-time.After(callBack):
	case <-d.loopCtx.Done():
		return
	}
	if d.store.lose(l.peer, l.incarnation) {
		d.log.Info("peer lost", "peer", l.peer, "err", "its process on this host has ended")
		d.gone(l, 0)
	}
}
