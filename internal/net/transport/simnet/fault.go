package simnet

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// SetLink sets the quality of the direction from one peer to another, for messages that are sent afterwards. The peers
// need not exist yet, and the setting survives their restarts.
func (f *Fabric) SetLink(from, to id.PeerID, l Link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.linkOf(direction{from, to}).link = l
}

// SetLinks sets the quality of all current and future directions.
func (f *Fabric) SetLinks(l Link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.opts.Link = l
	for _, s := range f.links {
		s.link = l
	}
}

// Block stalls one direction until Unblock or Heal, as if every packet were lost. Blocking only one of the two
// directions creates an asymmetric partition.
func (f *Fabric) Block(from, to id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocked[direction{from, to}] = true
}

// Unblock reverts Block.
func (f *Fabric) Unblock(from, to id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.blocked, direction{from, to})
	f.release()
}

// Partition splits the network, so that traffic between different groups stalls in both directions. Unlisted peers,
// including peers that start later, form an additional group. Partition replaces any earlier partition and does not
// affect blocked directions or isolated peers.
func (f *Fabric) Partition(groups ...[]id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.side)
	for i, group := range groups {
		for _, p := range group {
			f.side[p] = i + 1
		}
	}
	f.release()
}

// Isolate stalls all traffic from and to the peer.
func (f *Fabric) Isolate(p id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isolated[p] = true
}

// Rejoin reverts Isolate.
func (f *Fabric) Rejoin(p id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.isolated, p)
	f.release()
}

// Heal reverts all partitions, isolations and blocks. Paused peers stay paused.
func (f *Fabric) Heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.side)
	clear(f.isolated)
	clear(f.blocked)
	f.release()
}

// Reset immediately breaks all connections between two peers, as if both had received a TCP reset.
func (f *Fabric) Reset(a, b id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.endpoints() {
		if e.self == a && e.peer == b || e.self == b && e.peer == a {
			e.closeLocal(&link.CloseError{Code: link.CodeUnexpectedClose, Remote: true})
		}
	}
}

// Pause approximates SIGSTOP. Until Resume, the peer sends and receives nothing, and its calls on streams block
// regardless of deadlines. Its other goroutines keep running. Other peers eventually time out, but the paused peer does
// not.
func (f *Fabric) Pause(p id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paused[p] = true
}

// Resume reverts Pause.
func (f *Fabric) Resume(p id.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resume(p)
}

func (f *Fabric) resume(p id.PeerID) {
	if !f.paused[p] {
		return
	}
	delete(f.paused, p)
	for _, e := range f.endpoints() {
		if e.self == p {
			e.lastReceived = time.Now() // a resumed process first reads its queued input
			e.wakeAll()
		}
	}
	for _, pl := range f.bindings {
		if pl.peer == p && pl.host != nil {
			close(pl.host.resumed)
			pl.host.resumed = make(chan struct{})
		}
	}
	f.release()
}

// isBlocked reports whether a direction is currently stalled.
func (f *Fabric) isBlocked(d direction) bool {
	return f.paused[d.from] || f.paused[d.to] || f.isolated[d.from] || f.isolated[d.to] ||
		f.side[d.from] != f.side[d.to] || f.blocked[d]
}

// release resumes the pipes that are not blocked.
func (f *Fabric) release() {
	for _, e := range f.endpoints() {
		e.out.release()
	}
}
