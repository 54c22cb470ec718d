package discovery

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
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

// UsesRegistry implements [agent.Agent].
func (na nodeAgent) UsesRegistry() bool { return na.registry != nil && len(na.registry.regs) > 0 }

// Leases implements [agent.Agent].
func (na nodeAgent) Leases(group id.ID) *local.Leases {
	if !na.UsesRegistry() {
		return nil
	}
	return local.LeasesOf(na.registry.regs, group)
}

// LocalMembers implements [agent.Agent].
func (na nodeAgent) LocalMembers(group id.ID, since time.Time) ([]agent.LocalNode, error) {
	if !na.UsesRegistry() {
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
	if d.mismatches.since(f.Addr.ID, time.UnixMilli(f.Incarnation)) {
		return false // a node with another network secret belongs to another installation, such as staging
	}
	in, known := f.InGroup(group)
	if in {
		return true
	}
	rec := d.store.record(f.Addr.ID)
	if rec == nil || rec.Entry.Start != f.Incarnation {
		return !known && !d.registry.purged.excludes(f, group)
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

// maxPurgedNodes limits the nodes whose groups are remembered.
const maxPurgedNodes = 256

// purgedNodes remembers the groups of local nodes that the catalog has purged and whose files list no groups. Otherwise such a
// node would be a possible member of every group for as long as its process is stopped.
type purgedNodes struct {
	// expired passes nodes to the registry loop, which looks up their files.
	expired chan purgedNode
	mu      sync.Mutex
	nodes   map[peerInstance]purgedNode
}

// purgedNode holds the last groups that the catalog listed for a node.
type purgedNode struct {
	instance peerInstance
	groups   []wire.Named
	dueAt    time.Time // time at which the catalog entry was due to expire
}

// onExpired reports the records that the catalog has purged. before is a snapshot that still has them.
func (r *hostRegistry) onExpired(expired []catalog.Expired, before *snapshot) {
	if r == nil {
		return
	}
	for _, x := range expired {
		e := x.Entry
		if hasFullGroups(e) {
			e = before.merged[e.Peer]
		}
		if e == nil || e.Start != x.Entry.Start || x.Exited {
			continue
		}
		l := peerInstance{e.Peer, transport.Incarnation(e.Start)}
		select {
		case r.purged.expired <- purgedNode{l, e.Groups, time.UnixMilli(x.LastSeen).Add(r.d.cfg.PurgeAfter)}:
		default: // the node remains a possible member
		}
	}
}

// rememberPurged records the groups of a node if its file lists none.
func (r *hostRegistry) rememberPurged(n purgedNode) {
	if !r.lacksGroups(n.instance) {
		return
	}
	p := &r.purged
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.nodes, n.instance)
	if len(p.nodes) < maxPurgedNodes {
		p.nodes[n.instance] = n
	}
}

// sweepPurged forgets the nodes that have left the registry.
func (r *hostRegistry) sweepPurged() {
	p := &r.purged
	p.mu.Lock()
	instances := slices.Collect(maps.Keys(p.nodes))
	p.mu.Unlock()
	for _, l := range slices.DeleteFunc(instances, r.lacksGroups) {
		p.mu.Lock()
		delete(p.nodes, l)
		p.mu.Unlock()
	}
}

// lacksGroups reports whether an instance has a file that does not list its groups.
func (r *hostRegistry) lacksGroups(l peerInstance) bool {
	return slices.ContainsFunc(r.regs, func(reg *local.Registry) bool {
		f, ok := reg.Find(l.peer)
		_, known := f.InGroup(id.ID{})
		return ok && !known && f.Incarnation == int64(l.incarnation)
	})
}

// excludes reports whether a node was not in a group when it was purged, and has not touched its file since. A node that
// still touches its file may have joined the group, for example while this process was stopped.
func (p *purgedNodes) excludes(f local.Entry, group id.ID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, ok := p.nodes[peerInstance{f.Addr.ID, transport.Incarnation(f.Incarnation)}]
	return ok && f.Touched().Before(n.dueAt) && !contains(n.groups, group)
}
