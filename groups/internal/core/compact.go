package core

import (
	"sort"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// compactEvery is how often a member checks whether its log can be compacted. A log above MaxLogBytes is checked at every
// tick.
const compactEvery = time.Second

// compacting cuts the log, see logShape.
type compacting struct {
	part
	at    time.Duration // the log was last looked at
	shown uint64        // raft index of its end when its length was last put into the status
}

// A log can be cut behind what is applied, provided that a member that lacks what is cut can have the state instead.
// Sending entries is cheaper than sending state, so a log keeps some for members that fall behind: all that a reachable
// member still lacks, and a fixed number more, unless that grows beyond a limit. While members fetch the state of a
// marker, what follows the marker is kept as well, since they need it next.
type logShape struct {
	first, last uint64 // entries in the log; last may be first-1
	bytes       int64
	excess      uint64 // the entries after this index fit into MaxLogBytes; zero if all do
	applied     uint64 // by the state machine and in the library's eyes
	held        uint64 // entries beyond this one are needed by a member that is there
	marked      uint64 // oldest marker whose state is being fetched, zero if none
	snapshot    uint64 // for logs that outlive the process: newest snapshot that does too
	lasting     bool
	few         bool // fewer voters than make copies of the log safe to cut: a merge may want all of it
}

// pinFactor is how far beyond its limits a log may grow for members that fetch state.
const pinFactor = 4

// votersEnough is how many voters make the loss of a member's own log harmless to a merge of histories.
const votersEnough = 3

// tick cuts the log from time to time.
func (c *compacting) tick() {
	if c.rn == nil || c.now-c.at < compactEvery && (!c.cfg.Snapshots || c.log.Size() <= c.cfg.MaxLogBytes) {
		return
	}
	c.at = c.now
	first, err := c.log.FirstIndex()
	if err != nil {
		return
	}
	last, err := c.log.LastIndex()
	if err != nil || last < first {
		return
	}
	if last != c.shown || c.r.describing.status != nil && c.r.describing.status.Behind != c.r.describing.behind() {
		c.shown = last
		c.r.describing.positionChanged()
	}
	if !c.cfg.Snapshots || c.mergeState.Phase != genesis.Active { // what is frozen is about to be needed whole
		return
	}
	s := logShape{
		first: first, last: last, bytes: c.log.Size(), excess: excess(c.log, first, last, c.cfg.MaxLogBytes),
		applied: min(c.applied, c.rn.BasicStatus().Applied),
		lasting: c.r.snapshots.lasting,
		few:     c.table.Voters() < votersEnough,
	}
	s.held = s.applied
	s.marked, s.snapshot = c.r.snapshots.pins()
	if c.isLeader() {
		c.rn.WithProgress(func(m uint64, _ raft.ProgressType, p tracker.Progress) {
			row := c.table.Get(m)
			if m == c.self || row == nil {
				return
			}
			if x := c.peers[row.Peer]; x != nil && (x.up || c.now-x.seen < 5*time.Second) && x.hello != nil && x.hello.Nonce == row.Nonce {
				s.held = min(s.held, p.Match)
			}
		})
	}
	if upTo := c.cfg.cut(s); upTo != 0 {
		if err := c.log.Compact(upTo); err != nil {
			c.abort(err)
		}
		c.r.describing.positionChanged()
	}
}

// cut returns the index up to which the log can be given up, zero if it should not be touched.
func (c *Config) cut(s logShape) uint64 {
	most := s.applied
	if s.lasting {
		most = min(most, s.snapshot)
	}
	count := s.last + 1 - s.first
	if s.marked != 0 && c.mayPin(count, s.bytes) {
		most = min(most, s.marked)
	}
	upTo := uint64(0)
	if keep := uint64(c.KeepEntries); !s.few && s.last > keep {
		upTo = min(s.last-keep, s.held)
	}
	// Beyond the limits those who are behind have to fetch the state.
	if limit := uint64(c.MaxLogEntries); count > limit {
		upTo = max(upTo, s.last-limit)
	}
	upTo = min(max(upTo, s.excess), most)
	if upTo < s.first || upTo+1-s.first < count/8 && s.bytes <= c.MaxLogBytes {
		return 0 // too little to be worth it
	}
	return upTo
}

// mayPin reports whether a log of this size may still grow for members that fetch a snapshot.
func (c *Config) mayPin(entries uint64, bytes int64) bool {
	return entries/pinFactor <= uint64(c.MaxLogEntries) && bytes/pinFactor <= c.MaxLogBytes
}

// excess returns the index up to which a log that is not empty must be compacted so that the rest fits into limit bytes.
// It returns zero if the whole log fits.
func excess(log logstore.Log, first, last uint64, limit int64) uint64 {
	size, count := log.Size(), last+1-first
	if size <= limit {
		return 0
	}
	sizer, ok := log.(logstore.Sizer)
	if !ok { // assume that all entries have the same size
		return last - min(count, uint64(limit/max(size/int64(count), 1)))
	}
	return first - 1 + uint64(sort.Search(int(count), func(i int) bool { return sizer.SizeFrom(first+uint64(i)) <= limit }))
}
