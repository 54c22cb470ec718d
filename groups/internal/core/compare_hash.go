package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// HashTask asks the driver to hash the state immediately after it has applied the batch that carries the task, and to
// call Engine.Hashed.
type HashTask struct {
	ID     uint64
	Repeat bool // see wire.HashRequest
}

// HashResult is the result of a HashTask.
type HashResult struct {
	Finding  wire.Finding // Equal, Unstable or HashFailed
	Hash     id.ID
	Form     uint8         // hashes of different forms are not comparable
	Cooldown time.Duration // see wire.HashResponse
}

// stateHasher is a member's part of a comparison; see comparer. It gives the driver one task at a time, so a slow state
// machine does not accumulate views.
type stateHasher struct {
	component
	pending *wire.HashRequest  // waits for its index to be delivered; nil if there is none
	running *wire.HashResponse // waits for the driver; nil if there is none
}

// onRequest handles a request of the leader, which may be this member.
func (h *stateHasher) onRequest(from id.PeerID, m *wire.HashRequest) {
	duplicate := h.running != nil && h.running.Round == m.Round
	if !h.cfg.Snapshots || duplicate { // the hash is computed from a snapshot
		return
	}
	if m.OnDemand {
		h.r.requests.onCompareRound(m.Round)
	}
	switch {
	case !m.OnDemand && !h.cfg.CompareStates:
		h.respond(from, &wire.HashResponse{Round: m.Round, Finding: wire.Disabled})
	case h.running != nil || from != h.leaderPeer(): // the driver is busy, or the hash would go to another leader
		h.respond(from, &wire.HashResponse{Round: m.Round, Finding: wire.Late})
	default:
		h.pending = m
		h.work()
	}
}

// work handles a request whose index was reached without a commit: before the request, or through a snapshot.
func (h *stateHasher) work() {
	task := h.takeTask()
	if task != nil {
		h.r.deliver(Apply{RaftIndex: h.r.offset + h.delivered, Term: h.term, Hash: task})
	}
}

// takeTask returns the task for the last delivered entry, or nil.
func (h *stateHasher) takeTask() *HashTask {
	m := h.pending
	if m == nil || h.delivered < m.Index {
		return nil
	}
	h.pending = nil
	if h.delivered > m.Index {
		h.respond(h.leaderPeer(), &wire.HashResponse{Round: m.Round, Finding: wire.Late})
		return nil
	}
	h.running = &wire.HashResponse{Round: m.Round, Commands: h.userIndex}
	return &HashTask{ID: m.Round, Repeat: m.Repeat}
}

// Hashed implements Engine.
func (r *Replica) Hashed(now time.Duration, task uint64, result HashResult) {
	r.advance(now)
	m := r.hasher.running
	if m == nil || m.Round != task || r.stopped {
		return // the task belongs to a history that this member has left, or the engine can no longer respond
	}
	r.hasher.running = nil
	m.Finding = result.Finding
	m.Hash = result.Hash
	m.Encoding = id.ID{}.Derive([]byte{r.cfg.Release, result.Form}, []byte(r.cfg.Type))
	m.Cooldown = min(result.Cooldown, wire.MaxCooldown)
	r.hasher.respond(r.leaderPeer(), m)
}

func (h *stateHasher) respond(leader id.PeerID, m *wire.HashResponse) {
	m.HistoryID = h.historyID
	m.Agreed = h.r.comparer.agreed()
	if leader == h.cfg.Self {
		h.r.comparer.onResponse(leader, m)
	} else if h.peers[leader].comparesStates() {
		h.send(leader, m)
	}
}
