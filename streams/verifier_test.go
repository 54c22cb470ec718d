package streams_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/streams"
)

// tick is an item that carries its own sequence number.
type tick struct {
	Epoch uint64 // incremented when the producer restarts
	N     uint64 // starts at 1
	Key   string
	Pad   []byte
}

// verifier checks that a consumer receives the items of each producer in order, and that every gap is reported with the
// right size.
type verifier struct {
	c *streams.Consumer[tick]

	mu         sync.Mutex
	byProducer map[streams.PeerID]*progress
	problems   []string
	received   uint64
	lost       uint64
	gaps       map[streams.GapCause]uint64
}

type progress struct {
	epoch   uint64
	next    uint64 // next expected number; zero if unknown
	inexact bool   // a gap of unknown size is allowed
}

func newVerifier() *verifier {
	return &verifier{byProducer: make(map[streams.PeerID]*progress), gaps: make(map[streams.GapCause]uint64)}
}

func (a *verifier) producer(p streams.PeerID) *progress {
	if a.byProducer[p] == nil {
		a.byProducer[p] = new(progress)
	}
	return a.byProducer[p]
}

func (a *verifier) problem(format string, args ...any) {
	if len(a.problems) < 10 {
		a.problems = append(a.problems, fmt.Sprintf(format, args...))
	}
}

// gap is the callback for streams.OnGap.
func (a *verifier) gap(g streams.Gap) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lost += g.Lost
	a.gaps[g.Cause] += g.Lost
	p := a.producer(g.Producer)
	switch {
	case g.Cause == streams.ProducerRestarted:
		*p = progress{inexact: true}
	case !g.Exact:
		p.inexact = true
	case p.next > 0:
		p.next += g.Lost
	case p.epoch > 0:
		a.problem("a gap of %d before the first item", g.Lost)
	}
}

func (a *verifier) item(from streams.PeerID, v tick) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.received++
	p := a.producer(from)
	switch {
	case p.epoch == 0 || p.epoch != v.Epoch && p.inexact:
	case p.epoch != v.Epoch:
		a.problem("epoch %d of %s follows %d without a reported gap", v.Epoch, from.Short(), p.epoch)
	case v.N < p.next:
		a.problem("item %d of %s arrived after item %d", v.N, from.Short(), p.next-1)
	case v.N > p.next && !p.inexact:
		a.problem("item %d of %s arrived, want %d", v.N, from.Short(), p.next)
	}
	p.epoch, p.next, p.inexact = v.Epoch, v.N+1, false
}

// run receives until the consumer is closed or ctx is done. If after is not nil, run calls it after each item.
func (a *verifier) run(ctx context.Context, after func()) {
	for {
		v, from, err := a.c.RecvFrom(ctx)
		if err != nil {
			return
		}
		a.item(from, v)
		if after != nil {
			after()
		}
	}
}

// complete returns nil if all items up to n of a producer's epoch have been received or reported as gaps.
func (a *verifier) complete(p streams.PeerID, epoch, n uint64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.problems) > 0 {
		return fmt.Errorf("%v", a.problems)
	}
	switch got := a.producer(p); {
	case got.epoch != epoch:
		return fmt.Errorf("at epoch %d of %s, want %d", got.epoch, p.Short(), epoch)
	case got.next != n+1:
		return fmt.Errorf("the next expected item is %d of %s, want %d; received %d, lost %v", got.next, p.Short(), n+1, a.received, a.gaps)
	}
	return nil
}

func (a *verifier) counts() (received, lost uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.received, a.lost
}

// fastBackoff makes consumers reconnect quickly.
var fastBackoff = streams.WithBackoff(streams.Backoff{Initial: 20 * time.Millisecond, Max: 200 * time.Millisecond})
