//go:build linux

package faultrun

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// op records one call from the client's point of view. Times are relative to the start of the run.
type op struct {
	Client            int
	Node, Incarnation int
	Group             int
	Command           command // a zero ID means a strong read
	Key               uint32
	Start, End        time.Duration
	Outcome           string
	Err               string `json:",omitempty"`
	Value             int64  // the result
	Other             int64  `json:",omitempty"`
	Index             uint64
}

func (o *op) isRead() bool { return o.Command.ID == 0 }

// workload runs the clients and records their history.
type workload struct {
	c        *cluster
	interval time.Duration // mean delay between two calls of a client
	wg       sync.WaitGroup
	stop     context.CancelFunc

	startTime, endTime time.Duration // the period in which clients start calls

	gate      sync.RWMutex    // held for writing while clients are suspended
	suspended []time.Duration // sample times at which clients were suspended; guarded by gate

	mu       sync.Mutex // guards all following fields
	clients  int
	history  []*op
	inFlight map[*op]bool // calls in flight
}

// cellRotation is how long clients use one pair of cells. Rotating the cells keeps each history cheap to check.
const cellRotation = 5 * time.Second

// startClients starts a client on each node for each group.
func startClients(c *cluster, interval time.Duration, seed uint64) *workload {
	ctx, cancel := context.WithCancel(context.Background())
	w := &workload{c: c, interval: interval, stop: cancel, startTime: time.Since(c.startTime), inFlight: make(map[*op]bool)}
	w.wg.Go(func() { c.pollVoters(ctx) })
	for _, n := range c.nodes {
		w.start(ctx, n, seed)
	}
	c.t.Cleanup(cancel)
	return w
}

// start runs one client per group on node n until ctx is canceled.
func (w *workload) start(ctx context.Context, n *node, seed uint64) {
	if w.c.settings.Chains {
		rng := rand.New(rand.NewPCG(seed, 1<<32+uint64(n.index)))
		w.wg.Go(func() { w.callChains(ctx, n, rng) })
	}
	for group := range w.c.names {
		client := w.newClientID()
		rng := rand.New(rand.NewPCG(seed, uint64(client)))
		w.wg.Go(func() { w.run(ctx, client, n, group, rng) })
	}
}

// newClientID returns an unused client number.
func (w *workload) newClientID() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clients++
	return w.clients
}

// finish stops the clients and waits for their last calls. Calls that do not return in time are recorded with an
// unknown outcome and cause an error.
func (w *workload) finish() error {
	w.endTime = time.Since(w.c.startTime)
	w.stop()
	done := make(chan struct{})
	go func() { w.wg.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-time.After(testTimeout):
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var err error
	for o := range w.inFlight {
		o := *o
		o.End, o.Outcome, o.Err = time.Since(w.c.startTime), outcomeUnknown, "the call did not return"
		w.history = append(w.history, &o)
		err = fmt.Errorf("%d calls still in flight %v after the last fault, for example %+v", len(w.inFlight), testTimeout, o)
	}
	clear(w.inFlight) // do not record them again if they return later
	return err
}

// run is the loop of one client. It calls one group on one node at random intervals.
func (w *workload) run(ctx context.Context, client int, n *node, group int, rng *rand.Rand) {
	seen := make(map[uint32]int64) // last value seen in each cell
	for number := uint64(1); ctx.Err() == nil; number++ {
		select {
		case <-time.After(time.Duration(rng.ExpFloat64() * float64(w.interval))):
		case <-ctx.Done():
			return
		}
		p := n.process()
		if p == nil {
			continue
		}
		key := uint32(time.Since(w.c.startTime)/cellRotation)*2 + uint32(rng.IntN(2))
		q := request{Kind: "read", Group: group, Key: key}
		if w.c.settings.Collections {
			if group == collLock {
				w.holdLock(ctx, client, p, number, rng)
				continue
			}
			if group == collEphemeral {
				w.useEphemeral(ctx, client, p, number, rng)
				continue
			}
			if group == collJobs {
				w.useJobs(ctx, client, p, number, rng)
				continue
			}
			if group != collMap && group != collSet {
				key = 0
			}
			q = nextCollectionRequest(commandID(client, p, number), group, key, seen[key], rng)
		} else if rng.IntN(3) > 0 {
			q.Kind, q.Command = "do", w.command(commandID(client, p, number), group, key, seen[key], rng)
		}
		switch rng.IntN(20) {
		case 0:
			q.Timeout = time.Duration(1 + rng.Int64N(int64(20*time.Millisecond)))
		case 1:
			q.Timeout = time.Duration(1 + rng.Int64N(int64(2*time.Second)))
		}
		if o := w.call(client, p, q); o.Outcome == outcomeOK {
			seen[key] = o.Value
			if missed := o.Command.Op == opCAS && o.Value != o.Command.Old; !missed && !o.isRead() && group != counterGroup {
				seen[key] = o.Command.New
			}
		}
	}
}

// suspend waits for the calls in flight and blocks new calls until resume is called.
func (w *workload) suspend() (resume func()) {
	start := time.Since(w.c.startTime) // new calls are blocked from here on
	w.gate.Lock()
	return func() {
		w.suspended = append(w.suspended, sampleTimes(start, time.Since(w.c.startTime))...)
		w.gate.Unlock()
	}
}

// callChains starts call chains until ctx is canceled. The nodes report violations as events.
func (w *workload) callChains(ctx context.Context, n *node, rng *rand.Rand) {
	for number := uint64(1); ctx.Err() == nil; number++ {
		if p := n.process(); p != nil {
			q := request{Kind: "chain", CancelAfter: randDuration(rng, 0, time.Second), Command: command{ID: commandID(1<<15+n.index, p, number)}}
			timeout, cancel := context.WithTimeout(ctx, testTimeout)
			p.send(timeout, q)
			cancel()
		}
		select {
		case <-time.After(randDuration(rng, 0, 200*time.Millisecond)):
		case <-ctx.Done():
		}
	}
}

// call makes one call and adds it to the history.
func (w *workload) call(client int, p *process, q request) *op {
	w.gate.RLock()
	defer w.gate.RUnlock()
	o := &op{Client: client, Node: p.n.index, Incarnation: p.incarnation, Group: q.Group, Command: q.Command, Key: q.Key, Start: time.Since(w.c.startTime)}
	if !o.isRead() {
		o.Key = q.Command.Key
	}
	w.mu.Lock()
	w.inFlight[o] = true
	w.mu.Unlock()
	r, err := p.send(context.Background(), q)
	w.mu.Lock()
	defer w.mu.Unlock()
	o.End = time.Since(w.c.startTime)
	o.Outcome, o.Err, o.Value, o.Other, o.Index = r.Outcome, r.Err, r.Response.Value, r.Response.Other, uint64(r.Index)
	if err != nil {
		o.Outcome, o.Err = outcomeUnknown, err.Error()
	}
	if w.inFlight[o] {
		delete(w.inFlight, o)
		w.history = append(w.history, o)
	}
	return o
}

// sendLarge sends a command that is padded with the given number of bytes.
func (w *workload) sendLarge(client int, p *process, number uint64, group, bytes int) *op {
	return w.call(client, p, request{Kind: "do", Group: group, Pad: bytes, Timeout: 2 * time.Second,
		Command: command{ID: commandID(client, p, number), Op: opAdd, Key: 1<<31 + uint32(client), New: 1}})
}

// commandID returns a unique command id. The ids of one client increase within one incarnation of its node.
func commandID(client int, p *process, number uint64) uint64 {
	return uint64(client)<<48 | uint64(p.incarnation)<<32 | number
}

func (w *workload) command(cmdID uint64, group int, key uint32, seen int64, rng *rand.Rand) command {
	c := command{ID: cmdID, Key: key, New: int64(cmdID)}
	switch {
	case group == counterGroup:
		c.Op, c.New = opAdd, 1+rng.Int64N(1e9)
	case group == registerGroup && rng.IntN(2) == 0:
		c.Op, c.Old = opSwap, seen
	case group == registerGroup:
		c.Op = opWrite
	case rng.IntN(4) == 0:
		c.Op, c.New = opRemove, 0
	default:
		c.Op = opPut
	}
	return c
}
