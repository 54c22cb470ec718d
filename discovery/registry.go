package discovery

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// Poll intervals of the same-host registry, without and with neighbors.
const (
	registryPollAlone     = time.Second
	registryPollConnected = 30 * time.Second
)

// hostRegistry publishes this node in the same-host registry and finds peers there. A nil hostRegistry does nothing.
type hostRegistry struct {
	d *Discovery
	// regs holds the directories that were usable at startup.
	regs []*local.Registry
	// addrsChanged signals that this node's files must be written again. Its capacity is one.
	addrsChanged chan struct{}
	// missing receives the contacts that did not respond.
	missing chan PeerID
	// arrived receives newly connected peers.
	arrived chan peerInstance
	exits   exitWatcher
	running runningNodes
	purged  purgedNodes
	// stopped is closed when run has exited.
	stopped chan struct{}

	// fileMu serializes the changes to this node's files, and guards outdated and withdrawn.
	fileMu sync.Mutex
	// outdated holds the directories in which the file must be written again.
	outdated  map[*local.Registry]bool
	withdrawn bool

	// mu guards all following fields.
	mu sync.Mutex
	// dirs holds the paths of regs or, if regs is empty, the paths that were tried.
	dirs []string
	// errs holds the current error of each directory, or nil if it is usable.
	errs []error
}

// ErrIdentityInUse reports that a process on this host already runs a node with the same identity in the same network.
var ErrIdentityInUse = errors.New("the identity is in use")

// claimTimeout is how long to wait for another node with this identity to exit, since it may be shutting down.
const claimTimeout = time.Second

func (d *Discovery) openRegistry() (*hostRegistry, error) {
	s := &hostRegistry{
		d:            d,
		addrsChanged: make(chan struct{}, 1),
		missing:      make(chan PeerID, 64),
		arrived:      make(chan peerInstance, 64),
		running:      runningNodes{wanted: make(chan struct{}, 1)},
		purged:       purgedNodes{expired: make(chan purgedNode, 64), nodes: make(map[peerInstance]purgedNode)},
		stopped:      make(chan struct{}),
		outdated:     make(map[*local.Registry]bool),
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
		reg.SetGroups(slices.Values([]id.ID{}))
		s.dirs = append(s.dirs, dir)
		s.errs = append(s.errs, nil)
		s.regs = append(s.regs, reg)
	}
	if len(s.regs) == 0 {
		s.dirs, s.errs = wanted, errs
		d.log.Warn("same-host registry not used", "err", errors.Join(errs...))
	} else if len(errs) > 0 {
		d.log.Info("same-host registry only partly usable", "dirs", s.dirs, "err", errors.Join(errs...))
	}
	return s, nil
}

// claim ensures that no other process on this host runs a node with this identity.
func claim(reg *local.Registry) error {
	for end := time.Now().Add(claimTimeout); ; time.Sleep(10 * time.Millisecond) {
		pid, ok := reg.Claim()
		switch {
		case ok:
			return nil
		case time.Now().After(end):
			return fmt.Errorf("discovery: %w: process %d on this host runs this node", ErrIdentityInUse, pid)
		}
	}
}

// run publishes this node and polls for other nodes.
func (r *hostRegistry) run() {
	defer close(r.stopped)
	r.poll(true)
	r.d.firstRound.registryRead.Store(true)
	if len(r.regs) == 0 {
		return
	}
	timer := time.NewTimer(registryPollAlone)
	defer timer.Stop()
	sweep := time.NewTicker(exitSweepInterval)
	defer sweep.Stop()
	var reread <-chan time.Time
	for {
		select {
		case <-r.d.loopCtx.Done():
			return
		case <-r.addrsChanged:
			r.poll(true)
		case p := <-r.missing:
			for _, reg := range r.regs {
				reg.Unreachable(p)
			}
		case l := <-r.arrived:
			if !r.watchPeer(l) {
				timer.Reset(registryPollAlone) // the peer may be about to publish itself
			}
		case <-r.running.wanted:
			r.refreshRunning()
			reread = time.After(runningRereadDelay)
		case <-reread:
			r.refreshRunning()
		case n := <-r.purged.expired:
			r.rememberPurged(n)
		case <-sweep.C:
			r.sweepPurged()
			r.exits.sweep(r.hasClosed)
		case <-timer.C:
			r.poll(false)
			interval := registryPollConnected
			if r.d.neighbors.alone() {
				interval = registryPollAlone
			}
			timer.Reset(interval)
		}
	}
}

// poll ensures that this node's file exists in every directory, rewriting it if republish is true, and lists the other
// nodes.
func (r *hostRegistry) poll(republish bool) {
	for i, reg := range r.regs {
		r.fileMu.Lock()
		var publishErr error
		if republish || r.outdated[reg] || !reg.Touch() {
			publishErr = r.publishLocked(reg)
		}
		r.fileMu.Unlock()
		found, err := reg.List()
		r.setDirError(i, errors.Join(publishErr, err))
		for _, f := range found {
			r.watchProcess(f)
			r.d.addDiscovered(f.Addr)
			if !r.d.firstRound.registryRead.Load() {
				r.d.neighbors.await(f.Addr.ID)
			}
		}
	}
}

// publishLocked writes this node's file in one directory. fileMu must be held.
func (r *hostRegistry) publishLocked(reg *local.Registry) error {
	if r.d.env.Unlisted || r.withdrawn {
		return nil
	}
	err := reg.Publish(r.d.localAddr(), int64(r.d.host.Incarnation()))
	r.outdated[reg] = err != nil
	return err
}

// setGroups writes this node's groups to its files. It does not leave that to the registry loop, because other nodes
// rely on the file from the moment at which this node can join a group.
func (r *hostRegistry) setGroups(groups iter.Seq[id.ID]) {
	if r == nil {
		return
	}
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	for _, reg := range r.regs {
		if reg.SetGroups(groups) && r.publishLocked(reg) != nil {
			r.notifyAddrsChanged() // the loop retries, and reports the error
		}
	}
}

// setDirError records whether a directory is usable, and logs each transition. A user's runtime directory is removed at
// logout; the node then continues with the other directory.
func (r *hostRegistry) setDirError(i int, err error) {
	r.mu.Lock()
	before := r.errs[i]
	r.errs[i] = err
	none := !slices.Contains(r.errs, nil)
	r.mu.Unlock()
	switch {
	case (before == nil) == (err == nil):
	case err == nil:
		r.d.log.Info("a same-host registry directory is usable again", "dir", r.regs[i].Path())
	case none:
		r.d.log.Warn("same-host registry not used because no directory is usable; retrying", "err", err)
	default:
		r.d.log.Info("a same-host registry directory has become unusable; using the other directory", "err", err)
	}
}

// notifyAddrsChanged signals that the node's addresses or incarnation changed.
func (r *hostRegistry) notifyAddrsChanged() {
	if r == nil {
		return
	}
	chans.Signal(r.addrsChanged)
}

// onAttempt reports the result of dialing a contact, which may have come from the registry.
func (r *hostRegistry) onAttempt(p PeerID, err error) {
	if r == nil || err == nil {
		return
	}
	select {
	case r.missing <- p:
	default: // the next failure is reported instead
	}
}

// close removes this node from the registry. The registry loop must have been stopped.
func (r *hostRegistry) close() {
	if r == nil {
		return
	}
	<-r.stopped
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	r.withdrawn = true
	for _, reg := range r.regs {
		if err := reg.Withdraw(); err != nil {
			r.d.log.Warn("failed to remove this node from the same-host registry", "err", err)
		}
	}
}

// abandon withdraws from the registry if startup fails before the loop has started.
func (r *hostRegistry) abandon() {
	if r == nil {
		return
	}
	for _, reg := range r.regs {
		reg.Withdraw() // a leftover file blocks other processes only until this process exits
	}
	r.release()
}

// release allows other processes to use this identity. Nothing may be published afterward.
func (r *hostRegistry) release() {
	if r == nil {
		return
	}
	for _, reg := range r.regs {
		reg.Release()
	}
}

func (r *hostRegistry) status() RegistryStatus {
	if r == nil {
		return RegistryStatus{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var usable []string
	for i, err := range r.errs {
		if err == nil {
			usable = append(usable, r.dirs[i])
		}
	}
	if len(usable) == 0 {
		return RegistryStatus{Dirs: slices.Clone(r.dirs), Err: errors.Join(r.errs...)}
	}
	return RegistryStatus{Dirs: usable}
}
