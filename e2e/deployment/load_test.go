//go:build linux

package deployment

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// callers is the number of concurrent calls per client.
const callers = 3

// load runs a client for each host, which sends quotes to the service on that host.
type load struct {
	t       *testing.T
	clients []*client
	last    atomic.Uint64
	stop    context.CancelFunc
	wg      sync.WaitGroup
}

// client sends quotes to the current service of a host.
type client struct {
	mu           sync.Mutex
	service      *service // nil while the host is out of the load balancer's rotation
	acknowledged []uint64
	failed       int // number of failed calls, which are allowed during a shutdown
	slowest      time.Duration
}

// startLoad starts a client for each service.
func (d *deployment) startLoad(services ...*service) *load {
	ctx, cancel := context.WithCancel(d.t.Context())
	l := &load{t: d.t, stop: cancel}
	for _, s := range services {
		c := &client{service: s}
		l.clients = append(l.clients, c)
		for range callers {
			l.wg.Go(func() { l.run(ctx, c) })
		}
	}
	d.t.Cleanup(func() { cancel(); l.wg.Wait() })
	return l
}

// route directs a host's client to s, or pauses the client if s is nil.
func (l *load) route(host int, s *service) {
	c := l.clients[host]
	c.mu.Lock()
	defer c.mu.Unlock()
	c.service = s
}

func (c *client) target() *service {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.service
}

func (l *load) run(ctx context.Context, c *client) {
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		s := c.target()
		if s == nil {
			continue
		}
		id := l.last.Add(1)
		start := time.Now()
		err := s.quote(context.WithoutCancel(ctx), id)
		took := time.Since(start)
		c.mu.Lock()
		stopped := c.service != s
		if err == nil {
			c.acknowledged = append(c.acknowledged, id)
			c.slowest = max(c.slowest, took)
		} else {
			c.failed++
		}
		c.mu.Unlock()
		if failure, ok := errors.AsType[serviceError](err); err != nil && (!stopped || ok && !failure.Closed) {
			l.t.Errorf("host %d: quote %d failed after %v: %v", s.host, id, took, err)
		}
	}
}

// awaitProgress waits until the services have acknowledged 100 more quotes.
func (l *load) awaitProgress() {
	l.t.Helper()
	want := l.acknowledged() + 100
	for deadline := time.Now().Add(timeout); l.acknowledged() < want; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			l.t.Fatalf("%d quotes were acknowledged, want %d", l.acknowledged(), want)
		}
	}
}

func (l *load) acknowledged() (n int) {
	for _, c := range l.clients {
		c.mu.Lock()
		n += len(c.acknowledged)
		c.mu.Unlock()
	}
	return n
}

// check stops the load and compares the services' books with the clients' results. Every acknowledged quote must have
// been applied, and no quote more than once.
func (l *load) check(services ...*service) {
	l.t.Helper()
	l.awaitProgress()
	l.stop()
	l.wg.Wait()
	for _, s := range services {
		l.compare(s.book())
	}
	for i, c := range l.clients {
		l.t.Logf("host %d: %d quotes acknowledged, the slowest after %v; %d failed during a shutdown", i, len(c.acknowledged), c.slowest, c.failed)
	}
}

func (l *load) compare(b book) {
	l.t.Helper()
	for id, n := range b.Applied {
		if n != 1 {
			l.t.Errorf("quote %d was applied %d times", id, n)
		}
	}
	for i, c := range l.clients {
		for _, id := range c.acknowledged {
			if b.Applied[id] == 0 {
				l.t.Errorf("quote %d was acknowledged on host %d and is lost", id, i)
			}
		}
	}
}
