package sim

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// directPatience is how long a node waits for the answer to a direct round.
const directPatience = 50 * time.Millisecond

// direct is a read that its node confirms without the engine, see [core.Beats].Ask. The real driver lets all reads that
// have begun before a round share it.
type direct struct {
	read     *core.Read // nil if there is none
	question *wire.Raft
	asked    *bond
	rounds   uint64
	index    uint64
}

// ask begins a direct round for a read. It returns false if the engine has to see the read.
func (n *Node) ask(r *core.Read) bool {
	d := &n.direct
	if d.read != nil || n.paused || n.rest != nil || n.w.Rng.IntN(8) == 0 {
		return false
	}
	question, index := n.beats.StartRound(0, time.Hour, d.rounds+1) // whether it pays does not count here
	to := n.beats.DirectPeer()
	if question == nil || n.bonds[int(to[0])-1] == nil {
		return false
	}
	if n.w.Bugs.Unanswered {
		n.waiting = append(n.waiting, core.ReadReady{Read: r, OK: true, RaftIndex: index})
		n.serve()
		return true
	}
	d.rounds++
	d.read, d.question, d.asked, d.index = r, question, n.bonds[int(to[0])-1], index
	n.w.After(directPatience, func() {
		if d.read == r {
			d.read = nil
			r.DirectTimedOut = true
			n.do(func() { n.eng.Read(n.clock(), r) })
		}
	})
	n.post(core.Envelope{To: to, Message: question})
	return true
}

// answered takes the answer to a direct round.
func (n *Node) answered(from *Node, m *wire.Raft) {
	d := &n.direct
	if d.read == nil || n.bonds[from.Index] != d.asked {
		return
	}
	if !n.beats.Confirms(d.question, m) {
		return
	}
	n.w.direct++
	n.waiting = append(n.waiting, core.ReadReady{Read: d.read, OK: true, RaftIndex: d.index})
	d.read = nil
	n.serve()
}
