package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A fence is a log entry after which a history accepts no commands. The state at that entry is final, so it can seed
// another group. Calls that are not in the log by then have no effect and fail, as do all later calls. Elections,
// strong reads and joins are not affected.

const (
	fenceRetryInterval = 500 * time.Millisecond // interval between requests to the leader
	fenceDelay         = 2 * time.Second        // how long a new leader waits before it proposes the fence
)

// fencer requests a fence on behalf of this member.
type fencer struct {
	component
	wanted      bool          // Fence was called
	done        bool          // the history was fenced at the last tick
	lastRequest time.Duration // time of the last request to the leader
}

func (f *fencer) idle() bool { return !f.wanted || f.done }

// Fence implements Engine.
func (r *Replica) Fence(now time.Duration) {
	r.advance(now)
	r.fencer.wanted = true
}

// tick requests the fence until it is committed.
func (f *fencer) tick() {
	f.done = f.fenced()
	if f.idle() || !f.inHistory() || f.now-f.lastRequest < fenceRetryInterval {
		return
	}
	f.lastRequest = f.now
	if f.isLeader() {
		f.propose()
	} else if leader, ok := f.reachableLeader(); ok {
		f.send(leader, &wire.Fence{HistoryID: f.historyID})
	}
}

// propose appends the fence to the log, unless it is already there or the history is about to merge; the requester
// retries. A new leader first waits for fenceDelay, so that members can resend commands that the previous leader
// accepted but did not commit.
func (f *fencer) propose() {
	l := &f.r.leader
	// The end of the log decides, because a fence or a freeze may be in the log without being committed.
	if !f.isLeader() || l.TailUnknown || l.tail.mergeState.Phase != genesis.Active {
		return
	}
	established := l.ownTermCommitted() && f.now-l.since >= fenceDelay
	// A seeded history that still waits for members may be replaced by another bootstrap, so its state cannot be final.
	if established && !f.awaitingMembers() {
		l.proposeControl(controlFence, nil)
	}
}

// failCalls fails the pending calls if the history is fenced.
func (f *fencer) failCalls() {
	if !f.r.session.Idle() && f.fenced() {
		f.r.session.FailAll(FailedFenced, FailedFenced)
	}
}
