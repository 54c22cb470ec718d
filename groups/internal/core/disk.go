package core

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A log may say that a batch is safe only some time after it took it. Until then nothing that follows from the batch is
// told to other members: neither that entries are here nor for which member this one voted. See the library's
// AsyncStorageWrites.
//
// What the library applies is safe here, but the commit index for it may not be: the log takes it along with the
// next batch that matters. So a member that restarts may know less to be committed than it had applied, and may begin
// with an older configuration. That does no harm, because the engine makes a change of members only after the one
// before it was applied, and the batch that holds an entry holds the commit index of that moment: a log with a change
// in it has the one before it committed. So a member is at most one change behind what its log can be counted for, and
// majorities of configurations one change apart overlap. Only a member that forgets that a voter was taken out may lack
// that one's vote for ever: that change is synced at once, see commitChange, and others say in their hellos that
// it is committed.

// disk is what the log of this member has not confirmed yet, and what waits for that.
type disk struct {
	*env
	stall            // of this member's own disk
	last    uint64   // seq of the last batch that has to be confirmed, zero before the first
	waiting []synced // oldest first
}

// synced is what follows once all batches of the log up to seq are safe.
type synced struct {
	seq       uint64
	do        []func()
	responses []*raftpb.Message // of the library
	late      []*raftpb.Message // the same, of later batches that did not have to be written
	drop      []uint64          // snapshots that the log needed until then
}

// submit gives a batch to the log. seq is what it can be waited for with, zero if it is safe. ok is false if the engine
// cannot continue.
func (d *disk) submit(b logstore.Batch) (seq uint64, ok bool) {
	seq, safe, err := d.log.Submit(b)
	switch {
	case err != nil:
		d.abort(fmt.Errorf("core: write the log: %w", err))
		return 0, false
	case safe:
		return 0, true
	}
	if d.since == 0 {
		d.begin(d.now)
	}
	d.last = seq
	return seq, true
}

// then does something once a batch is safe, at once if it is, unless the member leaves its history before.
func (d *disk) then(seq uint64, do func()) {
	if seq == 0 {
		do()
		return
	}
	d.waiting = append(d.waiting, synced{seq: seq, do: []func(){do}})
}

// latest returns the latest of what waits that fits, nil if there is none.
func (d *disk) latest(fits func(*synced) bool) *synced {
	for i := len(d.waiting) - 1; i >= 0; i-- {
		if fits(&d.waiting[i]) {
			return &d.waiting[i]
		}
	}
	return nil
}

// pledge returns the latest thing to do that waits, nil if there is none.
func (d *disk) pledge() *synced { return d.latest(func(x *synced) bool { return len(x.do) > 0 }) }

// hold keeps responses of the library until a batch is safe. If it is, they are returned to be given at once, or kept
// behind those of earlier batches.
func (d *disk) hold(seq uint64, responses []*raftpb.Message) (now []*raftpb.Message) {
	if len(responses) == 0 {
		return nil
	}
	if seq != 0 {
		d.waiting = append(d.waiting, synced{seq: seq, responses: responses})
		return nil
	}
	x := d.latest(func(x *synced) bool { return len(x.responses) > 0 })
	if x == nil {
		return responses
	}
	if d.stalled() {
		x.late = nil // they would pile up, and the newest say all that still counts
	}
	x.late = append(x.late, responses...)
	return nil
}

// leave forgets what waits because of the history that the member is part of.
func (d *disk) leave() {
	for i := range d.waiting {
		d.waiting[i] = synced{seq: d.waiting[i].seq, drop: d.waiting[i].drop}
	}
}

// confirmed follows up on all batches up to seq. give takes responses of the library.
func (d *disk) confirmed(seq uint64, give func([]*raftpb.Message)) {
	n := 0
	for ; n < len(d.waiting) && d.waiting[n].seq <= seq; n++ {
		d.out.Drop = append(d.out.Drop, d.waiting[n].drop...)
		todo := d.waiting[n].do
		d.waiting[n].do = nil
		for _, do := range todo {
			do()
		}
		give(d.waiting[n].responses) // none if the member has just left its history
		give(d.waiting[n].late)
	}
	rest := copy(d.waiting, d.waiting[n:])
	clear(d.waiting[rest:])
	d.waiting = d.waiting[:rest]
}

func (d *disk) idle() bool { return d.since == 0 && len(d.waiting) == 0 }

// stalled reports whether this member's disk has confirmed no write for so long that the others must do without it.
func (d *disk) stalled() bool { return d.is(&d.cfg) && !d.cfg.Bugs.IgnoreStalledDisks }

// tick counts the time for which the disk has confirmed nothing.
func (d *disk) tick() {
	if d.since == 0 {
		return
	}
	was := d.stalled()
	if d.ticks++; d.stalled() != was {
		d.statusChanged()
	}
}

// Persisted gives the responses that waited for the log.
func (r *Replica) Persisted(now time.Duration, seq uint64, err error) {
	r.advance(now)
	if r.fatal != nil || r.ended {
		return
	}
	if err != nil {
		r.abort(fmt.Errorf("core: write the log: %w", err))
		return
	}
	d := &r.disk
	if d.stalled() {
		r.statusChanged()
	}
	if d.begin(r.now); seq >= d.last {
		d.stall = stall{}
	}
	r.guard(func() { d.confirmed(seq, r.respond) })
}
