//go:build linux

package faultrun

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// node is one of them, in all its lives.
type node struct {
	c     *cluster
	index int
	busy  sync.Mutex    // held by who does something to it
	wrong time.Duration // by how much the wall clock is off when the process starts

	mu      sync.Mutex // guards all following fields
	proc    *process   // nil while it is dead
	lives   int
	seed    string // of which its identity is made
	stopped bool
	ill     bool // the disk is not good
}

// process is one life of a node.
type process struct {
	n    *node
	life int
	*proctest.Process
	up chan reply // capacity one: the first news, which say that it is open or why not

	mu    sync.Mutex // guards all following fields
	last  uint64
	asked map[uint64]chan reply
}

var (
	errDead    = errors.New("the process has ended")
	errCorrupt = errors.New("the store says that it is damaged")
)

// start gives a node a new life and waits until it is open.
func (n *node) start() error {
	c := n.c
	s := spec{Network: c.name, Seed: n.identity(), Settings: c.settings}
	if c.settings.Collections {
		s.Follow = filepath.Join(c.dir, fmt.Sprint("follower", n.index))
	}
	if c.durable {
		s.Store = c.store(n.index)
	}
	if c.net != nil {
		s.Listen = c.net.Addr(n.index) + ":4001"
		for i, other := range c.nodes {
			if other.identity() == s.Seed {
				continue
			}
			s.Peers = append(s.Peers, id.PeerAddr{ID: c.peer(i), Addrs: []string{"/ip4/" + c.net.Addr(i) + "/tcp/4001", "/ip4/" + c.net.Addr(i) + "/udp/4001/quic-v1"}}.String())
			if c.settings.PurgeAfter > 0 {
				break // it has to learn of the others, and to remember them
			}
		}
	}
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(c.out, fmt.Sprintf("node%d.log", n.index)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	n.mu.Lock()
	n.lives++
	p := &process{n: n, life: n.lives, up: make(chan reply, 1), asked: make(map[uint64]chan reply)}
	n.mu.Unlock()
	fmt.Fprintf(log, "--- life %d\n", p.life)
	cmd := proctest.Self(nodeEnv+"="+string(text), "MOSAIK_REGISTRY="+filepath.Join(c.dir, "registry"))
	cmd.Stderr = log
	p.Process, err = proctest.TryStart(c.t, cmd, proctest.OnLine(p.receive), proctest.Via(func(start func() error) error {
		return c.net.Inside(n.index, func() error { return startWithClock(cmd, start, n.wrong) })
	}))
	if err != nil {
		return err
	}
	c.note("node %d starts, life %d", n.index, p.life)
	failed := func(err error) error {
		p.Kill()
		c.note("node %d did not come up: %v", n.index, err)
		return fmt.Errorf("node %d: %w", n.index, err)
	}
	var first reply
	select {
	case first = <-p.up:
	case <-p.Exited(): // perhaps with last words
		select {
		case first = <-p.up:
		default:
			return failed(errDead)
		}
	case <-time.After(limit):
		return failed(fmt.Errorf("not open after %v", limit))
	}
	if first.Corrupt {
		return failed(fmt.Errorf("%w: %s", errCorrupt, first.Err))
	}
	if !first.Up {
		return failed(errors.New(first.Err))
	}
	n.mu.Lock()
	n.proc, n.ill = p, false
	n.mu.Unlock()
	c.look()
	c.note("node %d is open", n.index)
	return nil
}

// receive handles a line of output.
func (p *process) receive(line string) {
	var r reply
	if err := json.Unmarshal([]byte(line), &r); err != nil { // A kill can truncate the last line.
		p.n.c.note("node %d, life %d, printed an invalid line: %v", p.n.index, p.life, err)
		return
	}
	if r.N == 0 {
		p.news(r)
		return
	}
	p.mu.Lock()
	ch := p.asked[r.N]
	delete(p.asked, r.N)
	p.mu.Unlock()
	if ch != nil {
		ch <- r
	}
}

func (p *process) news(r reply) {
	c := p.n.c
	if r.Ran != 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.ran[r.Ran]++; c.ran[r.Ran] > 1 {
			c.events[repeated]++
		}
		return
	}
	if r.Event == "" {
		select {
		case p.up <- r:
		default:
			c.note("node %d says: %s", p.n.index, r.Err)
		}
		return
	}
	c.note("node %d, %s: %s", p.n.index, c.names[r.Group], r.Event)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, what := range r.Diverged {
		c.diverged[r.Group][what] = true
	}
	c.events[kind(r.Event)]++
}

// kind is the first words of an event.
func kind(event string) string {
	for i, x := range event {
		if x == ':' || x == '(' {
			return event[:i]
		}
	}
	return event
}

// ask sends a request and waits for the answer, or for the end of the process.
func (p *process) ask(ctx context.Context, q request) (reply, error) {
	ch := make(chan reply, 1)
	p.mu.Lock()
	p.last++
	q.N = p.last
	p.asked[q.N] = ch
	p.mu.Unlock()
	line, err := json.Marshal(q)
	if err != nil {
		return reply{}, err
	}
	if _, err := p.Write(append(line, '\n')); err != nil {
		<-p.Exited()
		return reply{}, errDead
	}
	select {
	case r := <-ch:
		return r, nil
	case <-p.Exited():
		select {
		case r := <-ch:
			return r, nil
		default:
			return reply{}, errDead
		}
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
}

// living returns the present process, nil if there is none.
func (n *node) living() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc
}

// kill ends the process with SIGKILL and takes down what it had said.
func (n *node) kill() {
	n.mu.Lock()
	p := n.proc
	n.proc, n.stopped = nil, false
	n.mu.Unlock()
	if p == nil {
		return
	}
	n.c.look()
	n.c.note("node %d is killed", n.index)
	p.Kill()
}

// shut closes a node in order.
func (n *node) shut() error {
	p := n.living()
	if p == nil {
		return nil
	}
	n.c.note("node %d is closed", n.index)
	n.setIll(true)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := p.ask(ctx, request{Ask: "close"})
	if err != nil {
		err = fmt.Errorf("close node %d: %w", n.index, err)
	}
	n.mu.Lock()
	n.proc = nil
	n.mu.Unlock()
	n.c.look()
	if err == nil {
		select {
		case <-p.Exited():
		case <-ctx.Done():
			err = fmt.Errorf("node %d: closed, and does not end", n.index)
		}
	}
	p.Kill()
	return err
}

// stop and resume send SIGSTOP and SIGCONT.
func (n *node) stop() {
	defer n.c.look()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil {
		n.c.note("node %d is stopped", n.index)
		n.stopped = true
		n.proc.Signal(syscall.SIGSTOP)
	}
}

func (n *node) resume() {
	defer n.c.look()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil && n.stopped {
		n.c.note("node %d continues", n.index)
		n.stopped = false
		n.proc.Signal(syscall.SIGCONT)
	}
}

// identity returns the text that a node's identity is made of.
func (n *node) identity() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seed
}

// good reports whether a node runs, on a good disk.
func (n *node) good() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc != nil && !n.stopped && !n.ill
}

// setIll notes whether the disk of a node is bad. The next process finds a good one.
func (n *node) setIll(ill bool) {
	n.mu.Lock()
	n.ill = ill
	n.mu.Unlock()
	n.c.look()
}

// status returns what a node says of its groups, nil if it says nothing.
func (n *node) status() []groupStatus { return n.statusWithin(15 * time.Second) }

func (n *node) statusWithin(d time.Duration) []groupStatus {
	n.mu.Lock()
	p, stopped := n.proc, n.stopped
	n.mu.Unlock()
	if p == nil || stopped {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	r, err := p.ask(ctx, request{Ask: "status"})
	if err != nil {
		return nil
	}
	return r.Status
}
