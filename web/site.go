package web

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// site is what the requests to one handler share. Its background work begins with the first request.
type site struct {
	net     *mosaik.Network
	options options
	limits  limits
	routes  []*route
	run     string // tells this server from others, and from itself before a restart
	rates   rates
	busy    chan struct{} // a place for each request that is handled; followers have none
	large   chan struct{} // a place for each large body

	begin  sync.Once
	failed error           // of begin
	life   context.Context // ends with the node
	end    context.CancelCauseFunc
	mu     sync.Mutex // guards ended, and work against a Go after the end
	ended  bool
	work   sync.WaitGroup

	shelf     shelf
	producers producers
	claims    claims
	once      once
	schemas   schemas
	hub       hub
	watcher   watcher
	following followers

	keyInPathWarning sync.Once
}

func newSite(net *mosaik.Network) *site {
	s := &site{
		net: net, limits: defaultLimits, routes: routes(), run: rand.Text(),
		options: options{prefix: "/", cross: http.NewCrossOriginProtection(), own: make(map[place][]collections.Option)},
	}
	s.busy, s.large = make(chan struct{}, s.limits.requests), make(chan struct{}, s.limits.large)
	s.life, s.end = context.WithCancelCause(context.Background())
	s.shelf.site, s.producers.site, s.hub.site, s.claims.site, s.once.site = s, s, s, s, s
	s.hub.waker.news = make(chan struct{}, 1)
	return s
}

// sites counts the handlers of this process, for names of services.
var sites atomic.Uint64

// start attaches the site to the node on first use, so that it ends with it.
func (s *site) start() error {
	s.begin.Do(func() {
		name := fmt.Sprintf("web %d", sites.Add(1))
		_, s.failed = node.Attach(node.Of(s.net), name, func(*node.Node) (*site, error) { return s, nil })
		if s.failed == nil {
			s.background(s.sweep)
			s.background(func() { s.hub.waker.run(s.life.Done()) })
		}
	})
	if s.failed == nil {
		return context.Cause(s.life)
	}
	return s.failed
}

const sweepEvery = 10 * time.Second

// sweep closes what clients do not use any more, until the site ends. Then it closes all.
func (s *site) sweep() {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for ended := false; !ended; {
		select {
		case <-tick.C:
		case <-s.life.Done():
			ended = true
		}
		s.hub.sweep()
		s.once.sweep()
		s.producers.sweep(ended)
		s.claims.sweep(ended)
		s.shelf.sweep(ended)
	}
}

// background runs f in a goroutine that the end of the site waits for. It returns false if the site has ended.
func (s *site) background(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.work.Go(f)
	}
	return !s.ended
}

// Describe implements node.Service. The site adds nothing to the status of its node.
func (s *site) Describe(*status.Node) {}

// Close implements node.Service: requests that wait get an error, and followers end.
func (s *site) Close(context.Context) error {
	s.Kill()
	return nil
}

// Kill implements node.Service.
func (s *site) Kill() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.end(node.ErrClosed)
	s.work.Wait()
}
