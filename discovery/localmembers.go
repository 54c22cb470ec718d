package discovery

import (
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// runningMaxAge is how long a list of the running nodes is reused.
const runningMaxAge = 100 * time.Millisecond

// runningNodes caches the running nodes of the registry, because one exit can make thousands of groups ask for them.
type runningNodes struct {
	mu      sync.Mutex // held while the registry is read, so that invalidate also discards a read in progress
	entries []local.Entry
	err     error
	readAt  time.Time // zero if the list is invalid
}

// invalidate must be called before an exit is reported. An earlier list may lack a node that has replaced the exited one.
func (n *runningNodes) invalidate() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.readAt = time.Time{}
}

// listRunning returns the running nodes of all directories, and dials those that the catalog lacks. A node that is in
// several directories has several entries. The result must not be modified.
func (r *hostRegistry) listRunning() ([]local.Entry, error) {
	n := &r.running
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.readAt) < runningMaxAge {
		return n.entries, n.err
	}
	n.entries, n.err, n.readAt = nil, nil, time.Now()
	var errs []error
	for _, reg := range r.regs {
		found, err := reg.Running()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		n.entries = append(n.entries, found...)
	}
	n.err = errors.Join(errs...) // a node may be listed in only one directory
	for _, f := range n.entries {
		if len(f.Addr.Addrs) > 0 {
			r.d.addDiscovered(f.Addr)
		}
	}
	return n.entries, n.err
}

// LocalMembers implements [agent.Agent].
func (na nodeAgent) LocalMembers(group id.ID) ([]agent.LocalNode, error) {
	if na.registry == nil {
		return nil, nil
	}
	entries, err := na.registry.listRunning()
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
