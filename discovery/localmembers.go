package discovery

import (
	"errors"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

const (
	// runningRefreshAge is the age at which a request for the running nodes makes the registry loop read them again.
	runningRefreshAge = 50 * time.Millisecond
	// runningMaxAge is the age at which the list is no longer used.
	runningMaxAge = time.Second
	// runningRereadDelay is the time until a requested read is repeated. A member removes a group from its file just after
	// it has notified the other members, so the first read may still list it.
	runningRereadDelay = 20 * time.Millisecond
)

// runningNodes caches the running nodes of the registry, so that the loops of the groups do no file I/O.
type runningNodes struct {
	readMu sync.Mutex // serializes the reads, so that an earlier read cannot replace a later one
	latest atomic.Pointer[runningList]
	// wanted signals that the registry loop must read the list again. Its capacity is one.
	wanted chan struct{}
}

// runningList is the immutable result of one read. A node that is in several directories has several entries.
type runningList struct {
	entries           []local.Entry
	err               error
	started, finished time.Time
}

// refreshRunning returns a list of the running nodes that was read after the call began, and dials those that the catalog
// lacks. Concurrent calls share a read.
func (r *hostRegistry) refreshRunning() *runningList {
	n, called := &r.running, time.Now()
	n.readMu.Lock()
	defer n.readMu.Unlock()
	if list := n.latest.Load(); list != nil && list.started.After(called) {
		return list
	}
	list := &runningList{started: time.Now()}
	for _, reg := range r.regs {
		found, err := reg.Running()
		if !errors.Is(err, fs.ErrNotExist) {
			list.err = errors.Join(list.err, err) // a node may be listed in only one directory
		}
		list.entries = append(list.entries, found...)
	}
	list.finished = time.Now()
	n.latest.Store(list)
	for _, f := range list.entries {
		if len(f.Addr.Addrs) > 0 {
			r.d.addDiscovered(f.Addr)
		}
	}
	return list
}

// get returns the list if it was read after since and is recent. It requests the next read if one is due.
func (n *runningNodes) get(since time.Time) ([]local.Entry, error) {
	list := n.latest.Load()
	if list == nil || list.started.Before(since) || time.Since(list.finished) >= runningMaxAge {
		chans.Signal(n.wanted)
		return nil, agent.ErrRegistryPending
	}
	if time.Since(list.finished) >= runningRefreshAge {
		chans.Signal(n.wanted)
	}
	return list.entries, list.err
}

// LocalMembers implements [agent.Agent].
func (na nodeAgent) LocalMembers(group id.ID, since time.Time) ([]agent.LocalNode, error) {
	if na.registry == nil || len(na.registry.regs) == 0 {
		return nil, nil
	}
	entries, err := na.registry.running.get(since)
	var nodes []agent.LocalNode
	for _, f := range entries {
		if n := (agent.LocalNode{Peer: f.Addr.ID, PID: f.PID()}); na.mayBeInGroup(f, group) && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	return nodes, err
}

// mayBeInGroup reports whether the registry or the catalog lists a node in a group, or neither knows its groups. The catalog
// lags behind while either process is stopped, and the node's file is outdated after a failed write.
func (d *Discovery) mayBeInGroup(f local.Entry, group id.ID) bool {
	in, known := f.InGroup(group)
	if in {
		return true
	}
	rec := d.store.record(f.Addr.ID)
	if rec == nil || rec.Entry.Start != f.Incarnation {
		return !known
	}
	if !hasFullGroups(rec.Entry) {
		return contains(rec.Entry.Groups, group)
	}
	complete := d.store.current.Load().merged[f.Addr.ID]
	if complete == nil {
		return !known || contains(rec.Entry.Groups, group)
	}
	return contains(complete.Groups, group)
}
