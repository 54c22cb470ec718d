package discovery

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
)

// Times between looks into the same-host registry.
const (
	lookAlone     = time.Second
	lookInCompany = 30 * time.Second
)

// hostRegistry is a node's use of the same-host registry. A nil hostRegistry does nothing.
type hostRegistry struct {
	d       *Discovery
	regs    []*local.Registry // those that could be used at the start
	readdr  chan struct{}     // capacity one: the addresses or the incarnation changed
	missing chan PeerID       // peers that were listed and did not answer
	arrived chan life         // peers to which a connection is up
	ends    ends
	stopped chan struct{} // closed when runRegistry has ended

	mu   sync.Mutex // guards all following fields
	dirs []string   // of regs; without regs, those that were tried
	errs []error    // why each of them cannot be used now; nil: it can
}

// ErrIdentityInUse reports that this process or another on this host runs a node with the same identity on the same
// network.
var ErrIdentityInUse = errors.New("the identity is in use")

// holderGrace is how long the end of another node with this node's identity is waited for: it may just be ending.
const holderGrace = time.Second

func (d *Discovery) openRegistry() (*hostRegistry, error) {
	s := &hostRegistry{
		d:       d,
		readdr:  make(chan struct{}, 1),
		missing: make(chan PeerID, 64),
		arrived: make(chan life, 64),
		stopped: make(chan struct{}),
	}
	wanted := local.Dirs()
	if d.cfg.RegistryDir != "" {
		wanted = []string{d.cfg.RegistryDir}
	}
	var errs []error
	for _, dir := range wanted {
		reg, err := local.Open(dir, d.env.Network, d.self)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if !d.env.Unlisted {
			if err := claim(reg); err != nil {
				s.abandon()
				return nil, err
			}
		}
		s.dirs = append(s.dirs, dir)
		s.errs = append(s.errs, nil)
		s.regs = append(s.regs, reg)
	}
	if len(s.regs) == 0 {
		s.dirs, s.errs = wanted, errs
		d.log.Warn("same-host registry not used", "err", errors.Join(errs...))
	} else if len(errs) > 0 {
		d.log.Info("same-host registry used in part", "dirs", s.dirs, "err", errors.Join(errs...))
	}
	return s, nil
}

// claim makes sure that no other process of this host runs this node.
func claim(reg *local.Registry) error {
	for end := time.Now().Add(holderGrace); ; time.Sleep(10 * time.Millisecond) {
		pid, ok := reg.Claim()
		switch {
		case ok:
			return nil
		case time.Now().After(end):
			return fmt.Errorf("discovery: %w: process %d on this host runs this node", ErrIdentityInUse, pid)
		}
	}
}

// runRegistry publishes this node and finds others.
func (d *Discovery) runRegistry() {
	s := d.registry
	defer close(s.stopped)
	s.visit(true)
	d.first.registryRead.Store(true)
	if len(s.regs) == 0 {
		return
	}
	timer := time.NewTimer(lookAlone)
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-s.readdr:
			s.visit(true)
		case p := <-s.missing:
			for _, reg := range s.regs {
				reg.Unreachable(p)
			}
		case l := <-s.arrived:
			if !s.find(l) {
				timer.Reset(lookAlone) // it may be about to publish itself
			}
		case <-timer.C:
			s.visit(false)
			pause := lookInCompany
			if d.alone() {
				pause = lookAlone
			}
			timer.Reset(pause)
		}
	}
}

// visit makes sure that this node's file is in all directories, with what changed if there is news, and looks for others.
func (s *hostRegistry) visit(news bool) {
	for i, reg := range s.regs {
		var unpublished error
		if !s.d.env.Unlisted && (news || !reg.Touch()) {
			unpublished = reg.Publish(s.d.ownAddr(), int64(s.d.host.Incarnation()))
		}
		found, err := reg.List()
		s.note(i, errors.Join(unpublished, err))
		for _, f := range found {
			s.watch(f)
			s.d.found(f.Addr)
			if !s.d.first.registryRead.Load() {
				s.d.neighbours.await(f.Addr.ID)
			}
		}
	}
}

// note records whether a directory can be used, and logs when that changes. The runtime directory of a user goes when the
// user logs out, while the node runs on and has the other one.
func (s *hostRegistry) note(i int, err error) {
	s.mu.Lock()
	before := s.errs[i]
	s.errs[i] = err
	none := !slices.Contains(s.errs, nil)
	s.mu.Unlock()
	switch {
	case (before == nil) == (err == nil):
	case err == nil:
		s.d.log.Info("a directory of the same-host registry can be used again", "dir", s.regs[i].Path())
	case none:
		s.d.log.Warn("same-host registry not used any more; it is tried again and again", "err", err)
	default:
		s.d.log.Info("a directory of the same-host registry cannot be used any more; there is another", "err", err)
	}
}

// moved says that the node's addresses or incarnation changed.
func (s *hostRegistry) moved() {
	if s == nil {
		return
	}
	select {
	case s.readdr <- struct{}{}:
	default:
	}
}

// reached records an attempt to reach a contact, which may have come from here.
func (s *hostRegistry) reached(p PeerID, err error) {
	if s == nil || err == nil {
		return
	}
	select {
	case s.missing <- p:
	default: // it will fail again
	}
}

// close removes this node from the registry. The loop must have ended.
func (s *hostRegistry) close() {
	if s == nil {
		return
	}
	<-s.stopped
	for _, reg := range s.regs {
		if err := reg.Withdraw(); err != nil {
			s.d.log.Warn("not removed from the same-host registry", "err", err)
		}
	}
}

// abandon gives the registry up before the loop has begun.
func (s *hostRegistry) abandon() {
	if s == nil {
		return
	}
	for _, reg := range s.regs {
		reg.Withdraw() // a file that stays is in the way of other processes only while this one runs
	}
	s.release()
}

// release lets others run this node. Nothing is published any more.
func (s *hostRegistry) release() {
	if s == nil {
		return
	}
	for _, reg := range s.regs {
		reg.Release()
	}
}

func (s *hostRegistry) status() RegistryStatus {
	if s == nil {
		return RegistryStatus{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var usable []string
	for i, err := range s.errs {
		if err == nil {
			usable = append(usable, s.dirs[i])
		}
	}
	if len(usable) == 0 {
		return RegistryStatus{Dirs: slices.Clone(s.dirs), Err: errors.Join(s.errs...)}
	}
	return RegistryStatus{Dirs: usable}
}

// alone reports whether there is no neighbour.
func (d *Discovery) alone() bool {
	d.neighbours.mu.Lock()
	defer d.neighbours.mu.Unlock()
	_, alone := d.neighbours.core.Alone()
	return alone
}
