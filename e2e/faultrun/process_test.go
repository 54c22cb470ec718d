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

// node is a member of the cluster. It outlives its processes.
type node struct {
	c           *cluster
	index       int
	busy        sync.Mutex    // held by the fault that is using the node
	clockOffset time.Duration // wall clock offset for the next start

	mu           sync.Mutex // guards all following fields
	proc         *process   // nil while the node is not running
	incarnations int
	seed         string // seed of the node's identity
	stopped      bool
	degraded     bool // the disk has a fault, or the node is cloned or shutting down
}

// process is one incarnation of a node.
type process struct {
	n           *node
	incarnation int
	*proctest.Process
	up chan reply // capacity one; receives the notification that the node has started or failed to start

	mu      sync.Mutex // guards all following fields
	last    uint64
	pending map[uint64]chan reply
}

var (
	errExited  = errors.New("process exited")
	errCorrupt = errors.New("store is corrupt")
)

// start starts a new process for the node and waits until it is ready.
func (n *node) start() error {
	c := n.c
	s := nodeSpec{Network: c.name, Seed: n.identity(), Settings: c.settings}
	if c.settings.Collections {
		s.MirrorFile = filepath.Join(c.dir, fmt.Sprint("mirror", n.index))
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
				break // the node must discover and remember the others itself
			}
		}
	}
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(c.artifactDir, fmt.Sprintf("node%d.log", n.index)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	n.mu.Lock()
	n.incarnations++
	p := &process{n: n, incarnation: n.incarnations, up: make(chan reply, 1), pending: make(map[uint64]chan reply)}
	n.mu.Unlock()
	fmt.Fprintf(log, "--- incarnation %d\n", p.incarnation)
	cmd := proctest.Self(nodeEnv+"="+string(text), "MOSAIK_REGISTRY="+filepath.Join(c.dir, "registry"))
	cmd.Stderr = log
	p.Process, err = proctest.TryStart(c.t, cmd, proctest.OnLine(p.receive), proctest.Via(func(start func() error) error {
		return c.net.Inside(n.index, func() error { return startWithClock(cmd, start, n.clockOffset) })
	}))
	if err != nil {
		return err
	}
	c.logf("node %d starts, incarnation %d", n.index, p.incarnation)
	failed := func(err error) error {
		p.Kill()
		c.logf("node %d failed to start: %v", n.index, err)
		return fmt.Errorf("node %d: %w", n.index, err)
	}
	var first reply
	select {
	case first = <-p.up:
	case <-p.Exited(): // it may have reported an error first
		select {
		case first = <-p.up:
		default:
			return failed(errExited)
		}
	case <-time.After(testTimeout):
		return failed(fmt.Errorf("not ready after %v", testTimeout))
	}
	if first.Corrupt {
		return failed(fmt.Errorf("%w: %s", errCorrupt, first.Err))
	}
	if !first.Up {
		return failed(errors.New(first.Err))
	}
	n.mu.Lock()
	n.proc, n.degraded = p, false
	n.mu.Unlock()
	c.recordTopology()
	c.logf("node %d is ready", n.index)
	return nil
}

// receive handles a line of output.
func (p *process) receive(line string) {
	var r reply
	if err := json.Unmarshal([]byte(line), &r); err != nil { // A kill can truncate the last line.
		p.n.c.logf("node %d, incarnation %d, printed an invalid line: %v", p.n.index, p.incarnation, err)
		return
	}
	if r.N == 0 {
		p.handleNotification(r)
		return
	}
	p.mu.Lock()
	ch := p.pending[r.N]
	delete(p.pending, r.N)
	p.mu.Unlock()
	if ch != nil {
		ch <- r
	}
}

func (p *process) handleNotification(r reply) {
	c := p.n.c
	if r.Observation != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.observations = append(c.observations, *r.Observation)
		return
	}
	if r.LogEvent != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.logEvents = append(c.logEvents, *r.LogEvent)
		return
	}
	if r.Ran != 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ran[r.Ran]++
		if c.ran[r.Ran] > 1 {
			c.events[eventRanTwice]++
		}
		return
	}
	if r.Event == "" {
		select {
		case p.up <- r:
		default:
			c.logf("node %d reports: %s", p.n.index, r.Err)
		}
		return
	}
	c.logf("node %d, %s: %s", p.n.index, c.names[r.Group], r.Event)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cmdID := range r.Diverged {
		c.diverged[r.Group][cmdID] = true
	}
	c.events[eventKind(r.Event)]++
}

// eventKind returns the part of an event before its details.
func eventKind(event string) string {
	for i, x := range event {
		if x == ':' || x == '(' {
			return event[:i]
		}
	}
	return event
}

// send sends a request and waits for the reply. It returns errExited if the process exits first.
func (p *process) send(ctx context.Context, q request) (reply, error) {
	ch := make(chan reply, 1)
	p.mu.Lock()
	p.last++
	q.N = p.last
	p.pending[q.N] = ch
	p.mu.Unlock()
	line, err := json.Marshal(q)
	if err != nil {
		return reply{}, err
	}
	if _, err := p.Write(append(line, '\n')); err != nil {
		<-p.Exited()
		return reply{}, errExited
	}
	select {
	case r := <-ch:
		return r, nil
	case <-p.Exited():
		select {
		case r := <-ch:
			return r, nil
		default:
			return reply{}, errExited
		}
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
}

// process returns the node's current process, or nil if the node is not running.
func (n *node) process() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc
}

// kill sends SIGKILL to the process and waits until its remaining output has been handled.
func (n *node) kill() {
	n.mu.Lock()
	p := n.proc
	n.proc, n.stopped = nil, false
	n.mu.Unlock()
	if p == nil {
		return
	}
	n.c.recordTopology()
	n.c.logf("node %d is killed", n.index)
	p.Kill()
}

// shutdown stops the node gracefully.
func (n *node) shutdown() error {
	p := n.process()
	if p == nil {
		return nil
	}
	n.c.logf("node %d shuts down", n.index)
	n.setDegraded(true)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	_, err := p.send(ctx, request{Kind: "close"})
	if err != nil {
		err = fmt.Errorf("close node %d: %w", n.index, err)
	}
	n.mu.Lock()
	n.proc = nil
	n.mu.Unlock()
	n.c.recordTopology()
	if err == nil {
		select {
		case <-p.Exited():
		case <-ctx.Done():
			err = fmt.Errorf("node %d: process did not exit after Close", n.index)
		}
	}
	p.Kill()
	return err
}

// suspend sends SIGSTOP to the process. resume sends SIGCONT.
func (n *node) suspend() {
	defer n.c.recordTopology()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil {
		n.c.logf("node %d is stopped", n.index)
		n.stopped = true
		n.proc.Signal(syscall.SIGSTOP)
	}
}

func (n *node) resume() {
	defer n.c.recordTopology()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil && n.stopped {
		n.c.logf("node %d continues", n.index)
		n.stopped = false
		n.proc.Signal(syscall.SIGCONT)
	}
}

// identity returns the seed of the node's identity.
func (n *node) identity() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seed
}

// healthy reports whether the node is running and is neither suspended nor degraded.
func (n *node) healthy() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc != nil && !n.stopped && !n.degraded
}

// setDegraded sets whether stall detection treats the node as unhealthy. A restart clears the flag.
func (n *node) setDegraded(degraded bool) {
	n.mu.Lock()
	n.degraded = degraded
	n.mu.Unlock()
	n.c.recordTopology()
}

// status returns the status of the node's groups, or nil if the node does not respond.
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
	r, err := p.send(ctx, request{Kind: "status"})
	if err != nil {
		return nil
	}
	return r.Status
}
