package discovery

import (
	"sync"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// maxStreamsPerPeer limits the inbound and outbound discovery streams of one peer. A correct peer needs only a few.
const maxStreamsPerPeer = 64

// streamSet tracks the open streams of discovery and the goroutines that use them. Nothing is added after close.
type streamSet struct {
	store *store // counts the rejected streams
	tasks sync.WaitGroup

	// mu guards all following fields. It is held when a task is added.
	mu      sync.Mutex
	closing bool
	open    map[transport.Stream]struct{}
	perPeer map[PeerID]int
}

func newStreamSet(s *store) *streamSet {
	return &streamSet{store: s, open: make(map[transport.Stream]struct{}), perPeer: make(map[PeerID]int)}
}

// track registers a stream so that close can abort it and wait for its handler. If the set is closed or the peer has
// too many streams, it aborts the stream and returns false. Otherwise the caller must call untrack.
func (ss *streamSet) track(s transport.Stream) bool {
	code := ss.register(s)
	switch code {
	case 0:
		return true
	case link.CodeOverloaded:
		ss.store.countRejection("overloaded")
	}
	s.Abort(code)
	return false
}

func (ss *streamSet) register(s transport.Stream) link.Code {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	switch {
	case ss.closing:
		return link.CodeShutdown
	case ss.perPeer[s.Peer()] >= maxStreamsPerPeer:
		return link.CodeOverloaded
	}
	ss.open[s] = struct{}{}
	ss.perPeer[s.Peer()]++
	ss.tasks.Add(1)
	return 0
}

func (ss *streamSet) untrack(s transport.Stream) {
	ss.mu.Lock()
	delete(ss.open, s)
	ss.perPeer[s.Peer()]--
	if ss.perPeer[s.Peer()] == 0 {
		delete(ss.perPeer, s.Peer())
	}
	ss.mu.Unlock()
	ss.tasks.Done()
}

// background runs fn in a goroutine that close waits for. After close it does nothing, because all streams are aborted.
func (ss *streamSet) background(fn func()) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if !ss.closing {
		ss.tasks.Go(fn)
	}
}

// close aborts the open streams and waits for their handlers.
func (ss *streamSet) close() {
	ss.mu.Lock()
	ss.closing = true
	for s := range ss.open {
		s.Abort(link.CodeShutdown)
	}
	ss.mu.Unlock()
	ss.tasks.Wait()
}
