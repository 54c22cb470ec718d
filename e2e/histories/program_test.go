package histories

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// program is the workload of one process in the model. It sells seats in both groups and competes for the lock.
type program struct {
	*run
	name    string
	process *process
	ctx     context.Context
	cancel  context.CancelFunc
	loops   sync.WaitGroup
}

func (r *run) startProgram(h *host) *program {
	p := &program{run: r, name: h.String(), process: h.process}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	loop := func(step func(*rand.Rand)) {
		rng := rand.New(rand.NewPCG(r.rng.Uint64(), 0))
		p.loops.Go(func() {
			for p.pause(rng) {
				step(rng)
			}
		})
	}
	loop(p.holdLock)
	loop(func(rng *rand.Rand) { p.sell(rng, theMap) })
	if !h.client {
		loop(func(rng *rand.Rand) { p.sell(rng, theLedger) })
	}
	return p
}

// stop cancels the calls in progress, and releases the lock. The program is nil on a host that has never opened the groups.
func (p *program) stop() {
	if p != nil {
		p.cancel()
		p.loops.Wait()
	}
}

// crash calls kill, and gives the program no opportunity to release the lock.
func (p *program) crash(kill func()) {
	if p != nil {
		p.oracle.released(p.process)
	}
	kill()
	p.stop()
}

// pause waits between two calls, and returns false if the program has stopped.
func (p *program) pause(rng *rand.Rand) bool {
	longest := 3 * time.Second
	if p.quiet.Load() {
		longest = 15 * time.Second
	}
	return backoff.Sleep(p.ctx, time.Duration(rng.Int64N(int64(longest))))
}

// callTimeout exceeds the time for which a lock in memory may grant nothing.
const callTimeout = 20 * time.Second

// sell tries to sell a seat. All hosts offer the same seat at the same time, and sometimes an earlier one, so that two histories
// cannot merge without dropping a sale.
func (p *program) sell(rng *rand.Rand, g group) {
	seat := int(time.Since(p.started) / time.Second)
	if rng.IntN(4) == 0 {
		seat = rng.IntN(seat + 1)
	}
	w := p.oracle.begin(g, fmt.Sprint("seat", seat), p.name)
	ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
	defer cancel()
	sold, err := p.process.trySell(ctx, g, w.sale)
	p.oracle.end(w, sold, err)
}

// holdLock tries to get the lock, and holds it for a while.
func (p *program) holdLock(rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
	defer cancel()
	lease, ok, _ := p.process.locker.TryAcquire(ctx) // calls may fail during faults
	if !ok {
		return
	}
	p.oracle.acquired(p.process, p.name, lease)
	select {
	case <-lease.Done():
	case <-p.ctx.Done():
	case <-time.After(time.Duration(rng.Int64N(int64(30 * time.Second)))):
	}
	p.oracle.released(p.process)
	ctx, cancel = context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = lease.Release(ctx) // otherwise the lease expires
}

// probe reports whether a group accepts a write or grants the lock. It also works after the program has stopped.
func (p *program) probe(g group) bool {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if g == theLock {
		lease, ok, _ := p.process.locker.TryAcquire(ctx)
		return ok && lease.Release(ctx) == nil
	}
	_, err := p.process.trySell(ctx, g, sale{Seat: "probe", Buyer: p.name})
	return err == nil
}
