package web

import (
	"context"
	"time"
)

// hub holds the open event sources by name. All subscribers of a collection, a stream or the status share one source.
type hub struct {
	refCache[string, *source]
	server *server
	waker  waker
}

// source publishes the events of a collection, a stream or the status to a feed.
type source struct {
	refCount[string]
	feed   *feed
	ctx    context.Context // canceled when the source closes
	cancel context.CancelFunc
	impl   any // *collectionWatch or *streamWatch; nil for the status
}

const (
	// sourceIdleTimeout is how long a source stays open without subscribers, so that they can reconnect.
	sourceIdleTimeout = 30 * time.Second

	maxFeedEvents = 4096
	maxFeedBytes  = 4 << 20
)

func (s *source) close() { s.cancel() }

// open returns the source with the given name, which the caller must release. If the source is new, open calls start,
// which must not block.
func (h *hub) open(name string, start func(*source) error) (*source, error) {
	return h.acquire(name, func() (*source, error) {
		s := &source{feed: newFeed(&h.waker, maxFeedEvents, maxFeedBytes)}
		s.feed.budget = h.server.nodeMemory
		s.ctx, s.cancel = context.WithCancel(h.server.baseCtx)
		if err := start(s); err != nil {
			s.close()
			return nil, err
		}
		return s, nil
	})
}

// spawn runs publish in a goroutine. When publish returns, the source closes and its subscribers are disconnected, so
// users of a source can ignore the result of release.
func (h *hub) spawn(s *source, publish func()) {
	h.server.spawn(func() {
		publish()
		h.retire(s)
		s.close()
		s.feed.close()
	})
}
