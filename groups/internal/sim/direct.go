package sim

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// directTimeout is how long a node waits for the response to a direct round.
const directTimeout = 50 * time.Millisecond

// directRound is a read that the driver confirms without the engine; see [core.HeartbeatState.StartRound]. Unlike the
// simulator, the real driver shares a round among all reads that started before it.
type directRound struct {
	read    *core.Read // nil if no round is in progress
	request *wire.Raft
	bond    *bond  // bond on which the request was sent
	rounds  uint64 // number of rounds started
	index   uint64 // raft index at which the read is served
}

// startDirectRound starts a direct round for a read. It returns false if the read must go to the engine.
func (n *Node) startDirectRound(r *core.Read) bool {
	d := &n.direct
	if d.read != nil || n.paused || n.quiescence != nil || n.w.Rng.IntN(8) == 0 {
		return false
	}
	// the simulator ignores whether the round is worthwhile
	request, index := n.heartbeats.StartRound(0, time.Hour, d.rounds+1)
	to := n.heartbeats.DirectPeer()
	if request == nil || n.bonds[int(to[0])-1] == nil {
		return false
	}
	if n.w.Bugs.UnconfirmedDirect {
		n.waiting = append(n.waiting, core.ReadReady{Read: r, OK: true, RaftIndex: index})
		n.serveReads()
		return true
	}
	d.rounds++
	d.read, d.request, d.bond, d.index = r, request, n.bonds[int(to[0])-1], index
	n.w.After(directTimeout, func() {
		if d.read == r {
			d.read = nil
			r.DirectTimedOut = true
			n.do(func() { n.eng.Read(n.clock(), r) })
		}
	})
	n.post(core.Envelope{To: to, Message: request})
	return true
}

// handleDirectResponse handles the response to a direct round.
func (n *Node) handleDirectResponse(from *Node, m *wire.Raft) {
	d := &n.direct
	if d.read == nil || n.bonds[from.Index] != d.bond {
		return
	}
	if !n.heartbeats.Confirms(d.request, m) {
		return
	}
	n.w.directReads++
	n.waiting = append(n.waiting, core.ReadReady{Read: d.read, OK: true, RaftIndex: d.index})
	d.read = nil
	n.serveReads()
}
