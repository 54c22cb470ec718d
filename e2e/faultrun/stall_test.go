//go:build linux

package faultrun

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"
)

// nodeSet is a bit set of node indexes.
type nodeSet uint16

func (s nodeSet) has(i int) bool        { return s&(1<<i) != 0 }
func (s nodeSet) in(other nodeSet) bool { return s&^other == 0 }
func (s nodeSet) size() int             { return bits.OnesCount16(uint16(s)) }

func (s nodeSet) String() string {
	var out []int
	for i := range bits.Len16(uint16(s)) {
		if s.has(i) {
			out = append(out, i)
		}
	}
	return fmt.Sprint(out)
}

// maxGroups is the maximum number of groups in a cluster.
const maxGroups = numCollections

// topology describes the health and connectivity of the nodes.
type topology struct {
	healthy nodeSet     // nodes that are running and have a healthy disk
	links   [16]nodeSet // for each node, the nodes that it can reach in both directions
	voters  [maxGroups]nodeSet
	quorum  [maxGroups]int // quorum size; counts voters whose hosts were replaced
}

// isQuorum reports whether s is a healthy, fully connected quorum of the group.
func (topo *topology) isQuorum(s nodeSet, group int) bool {
	if !s.in(topo.healthy&topo.voters[group]) || s.size() < topo.quorum[group] || topo.quorum[group] == 0 {
		return false
	}
	for i := range topo.links {
		if s.has(i) && !s.in(topo.links[i]|1<<i) {
			return false
		}
	}
	return true
}

type topologySample struct {
	at time.Duration
	topology
}

// stall is a period in which a group acknowledged no command although the same quorum was healthy and connected.
type stall struct {
	start, length time.Duration
	quorum        nodeSet
}

func (s stall) String() string {
	return fmt.Sprintf("%v starting at %v, with quorum %v", s.length.Round(time.Millisecond), s.start.Round(time.Millisecond), s.quorum)
}

// longestStall returns the longest stall of a group between from and to. The acknowledgment times must be sorted.
func longestStall(samples []topologySample, group int, acknowledged []time.Duration, from, to time.Duration) (longest stall) {
	var all nodeSet
	for _, m := range samples {
		all |= m.voters[group]
	}
	for s := nodeSet(1); s <= all; s++ {
		if !s.in(all) {
			continue
		}
		since := time.Duration(-1) // when s became a quorum; negative while it is not
		scan := func(until time.Duration) {
			start, until := max(since, from), min(until, to)
			next, _ := slices.BinarySearch(acknowledged, start)
			for start < until {
				end := until
				if next < len(acknowledged) {
					end = min(until, acknowledged[next])
				}
				if end-start > longest.length {
					longest = stall{start, end - start, s}
				}
				start, next = end, next+1
			}
		}
		for _, m := range samples {
			if isQuorum := m.isQuorum(s, group); isQuorum && since < 0 {
				since = m.at
			} else if !isQuorum && since >= 0 {
				scan(m.at)
				since = -1
			}
		}
		if since >= 0 {
			scan(to)
		}
	}
	return longest
}

// topologyLog records how the topology of a cluster changes.
type topologyLog struct {
	mu      sync.Mutex // guards all following fields
	samples []topologySample
	voters  [maxGroups]nodeSet
	quorum  [maxGroups]int
}

// recordTopology adds a sample if the topology has changed. It must be called after every change to the cluster.
func (c *cluster) recordTopology() {
	c.topology.mu.Lock()
	defer c.topology.mu.Unlock()
	now := topology{voters: c.topology.voters, quorum: c.topology.quorum}
	for i, n := range c.nodes {
		if n.healthy() {
			now.healthy |= 1 << i
		}
		for j := range c.nodes {
			if c.net.Linked(i, j) && c.net.Linked(j, i) {
				now.links[i] |= 1 << j
			}
		}
	}
	if samples := c.topology.samples; len(samples) == 0 || samples[len(samples)-1].topology != now {
		c.topology.samples = append(samples, topologySample{time.Since(c.startTime), now})
	}
}

// refreshVoters reads the voters of each group from the node with the highest commit index.
func (c *cluster) refreshVoters() {
	statuses := make([][]groupStatus, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() { statuses[i] = n.statusWithin(time.Second) })
	}
	wg.Wait()
	c.topology.mu.Lock()
	for k := range c.names {
		latest := slices.MaxFunc(statuses, func(a, b []groupStatus) int {
			return cmp.Compare(committed(a, k), committed(b, k))
		})
		if committed(latest, k) == 0 {
			continue // no node responded
		}
		var voters nodeSet
		for i := range c.nodes {
			if slices.Contains(latest[k].Voting, c.peer(i)) {
				voters |= 1 << i
			}
		}
		c.topology.voters[k], c.topology.quorum[k] = voters, len(latest[k].Voting)/2+1
	}
	c.topology.mu.Unlock()
	c.recordTopology()
}

func committed(s []groupStatus, group int) uint64 {
	if s == nil || len(s[group].Voting) == 0 {
		return 0
	}
	return s[group].Committed + 1
}

// pollVoters calls refreshVoters periodically until ctx is canceled.
func (c *cluster) pollVoters(ctx context.Context) {
	for ctx.Err() == nil {
		c.refreshVoters()
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// longestStalls returns the longest stall of each group while the workload ran.
func (w *workload) longestStalls() []stall {
	out, acknowledged := make([]stall, len(w.c.names)), make([][]time.Duration, len(w.c.names))
	for _, o := range w.history {
		if !o.isRead() && o.Outcome == outcomeOK {
			acknowledged[o.Group] = append(acknowledged[o.Group], o.End)
		}
	}
	w.c.topology.mu.Lock()
	defer w.c.topology.mu.Unlock()
	if w.c.settings.Collections {
		acknowledged[collLock] = append(acknowledged[collLock], w.lockHeldTimes()...)
	}
	for k := range out {
		acknowledged[k] = append(acknowledged[k], w.suspended...) // a period without calls is not a stall
		slices.Sort(acknowledged[k])
		out[k] = longestStall(w.c.topology.samples, k, acknowledged[k], w.startTime, w.endTime)
	}
	return out
}

// lockHeldTimes returns sample times at which a client held the lock. Other clients must wait then, which is not a
// stall. A client holds the lock while its process is alive and its lease is valid. The time from then until the lock
// becomes free, at most one lease, does count as a stall.
func (w *workload) lockHeldTimes() (out []time.Duration) {
	taken := make(map[int64]*op) // successful acquisitions by fencing token
	for _, o := range w.history {
		if o.Group == collLock && o.Command.Op == opAcquire && o.Outcome == outcomeOK {
			taken[o.Value] = o
		}
	}
	for _, o := range w.history {
		from := taken[o.Command.Old]
		if o.Group != collLock || o.Command.Op != opRelease || from == nil {
			continue
		}
		until := from.End
		switch {
		case o.Err == errExited.Error():
			until = o.Start // the client calls release as soon as the process exits
		case o.Value != 0:
			until = time.Duration(o.Value) - w.c.hostStart // when the holder last saw a valid lease
		}
		out = append(out, sampleTimes(from.End, until)...)
	}
	return out
}

// sampleTimes returns times 100 ms apart that cover a period. Adding them to the acknowledgment times excludes the
// period from stalls.
func sampleTimes(from, until time.Duration) (out []time.Duration) {
	for at := from; at < until; at += 100 * time.Millisecond {
		out = append(out, at)
	}
	return append(out, max(from, until))
}
