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

func (vf *verifier) producer(p streams.PeerID) *progress {
	if vf.byProducer[p] == nil {
		vf.byProducer[p] = new(progress)
	}
	return vf.byProducer[p]
}

func (vf *verifier) problem(format string, args ...any) {
	if len(vf.problems) < 10 {
		vf.problems = append(vf.problems, fmt.Sprintf(format, args...))
	}
}

// gap is the callback for streams.OnGap.
func (vf *verifier) gap(g streams.Gap) {
	vf.mu.Lock()
	defer vf.mu.Unlock()
	vf.lost += g.Lost
	vf.gaps[g.Cause] += g.Lost
	p := vf.producer(g.Producer)
	switch {
	case g.Cause == streams.ProducerRestarted:
		*p = progress{inexact: true}
	case !g.Exact:
		p.inexact = true
	case p.next > 0:
		p.next += g.Lost
	case p.epoch > 0:
		vf.problem("a gap of %d before the first item", g.Lost)
	}
}

func (vf *verifier) item(from streams.PeerID, v tick) {
	vf.mu.Lock()
	defer vf.mu.Unlock()
	vf.received++
	p := vf.producer(from)
	switch {
	case p.epoch == 0 || p.epoch != v.Epoch && p.inexact:
	case p.epoch != v.Epoch:
		vf.problem("epoch %d of %s follows %d without a reported gap", v.Epoch, from.Short(), p.epoch)
	case v.N < p.next:
		vf.problem("item %d of %s arrived after item %d", v.N, from.Short(), p.next-1)
	case v.N > p.next && !p.inexact:
		vf.problem("item %d of %s arrived, want %d", v.N, from.Short(), p.next)
	}
	p.epoch, p.next, p.inexact = v.Epoch, v.N+1, false
}

// run receives until the consumer is closed or ctx is done. If after is not nil, run calls it after each item.
func (vf *verifier) run(ctx context.Context, after func()) {
	for {
		v, from, err := vf.c.RecvFrom(ctx)
		if err != nil {
			return
		}
		vf.item(from, v)
		if after != nil {
			after()
		}
	}
}

// complete returns nil if all items up to n of a producer's epoch have been received or reported as gaps.
func (vf *verifier) complete(p streams.PeerID, epoch, n uint64) error {
	vf.mu.Lock()
	defer vf.mu.Unlock()
	if len(vf.problems) > 0 {
		return fmt.Errorf("%v", vf.problems)
	}
	switch got := vf.producer(p); {
	case got.epoch != epoch:
		return fmt.Errorf("at epoch %d of %s, want %d", got.epoch, p.Short(), epoch)
	case got.next != n+1:
		return fmt.Errorf("the next expected item is %d of %s, want %d; received %d, lost %v", got.next, p.Short(), n+1, vf.received, vf.gaps)
	}
	return nil
}

func (vf *verifier) counts() (received, lost uint64) {
	vf.mu.Lock()
	defer vf.mu.Unlock()
	return vf.received, vf.lost
}

// fastBackoff makes consumers reconnect quickly.
var fastBackoff = streams.WithBackoff(streams.Backoff{Initial: 20 * time.Millisecond, Max: 200 * time.Millisecond})
