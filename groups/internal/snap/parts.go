package snap

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// PartRef names a part of a state.
type PartRef struct {
	Key  uint64 // chosen by the state machine
	Size int64  // in bytes
	Hash id.ID  // BLAKE3 hash of the content
}

// maxPartSize limits the size of a part, so that the sizes of all parts of a manifest can be added.
const maxPartSize = 1 << 40

// Fields implements [wirefmt.Message].
func (r *PartRef) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &r.Key)
	wirefmt.Int(c, &r.Size, maxPartSize)
	c.Array(r.Hash[:])
}

// SizeOf returns the total size of parts in bytes.
func SizeOf(parts []PartRef) (size int64) {
	for _, p := range parts {
		size += p.Size
	}
	return size
}

// Limits on the parts that are in flight. With two for each source, one is received while the other is synced.
const (
	maxPartsInFlight  = 4
	maxPartsPerSource = 2
)

// ErrSuperseded reports that no source has the snapshot anymore, or has the parts that only this snapshot named.
var ErrSuperseded = errors.New("snap: the other members have replaced the snapshot")

// PartPlan schedules the fetch of parts, in the given order. Each part comes from one source at a time, and faster
// sources serve more parts. As in a [Plan], the leader is used only if fewer than two other sources can serve a part.
//
// A source whose connection fails is retried with backoff. A source that lacks a part is not asked for it again. The
// plan fetches all parts that are available before it fails because of the others. It also fails if nothing arrives for
// Limits.StallTimeout. A PartPlan is not safe for concurrent use.
type PartPlan struct {
	limits       Limits
	queue        []*wantedPart // parts that are neither fetched nor in flight
	inFlight     int
	sources      map[id.PeerID]*partSource
	lastProgress time.Duration
}

// wantedPart is a part that is not fetched yet.
type wantedPart struct {
	PartRef
	lacking []id.PeerID // sources that cannot serve it
	damaged bool        // one of them has a damaged copy
}

// partSource is a member that can serve parts.
type partSource struct {
	inFlight    int
	backoff     time.Duration // zero after a success
	retryAt     time.Duration
	lastFailure string
}

// PartAssignment instructs the driver to fetch a part from a peer. The driver reports the result with OnResponse or Fail.
type PartAssignment struct {
	Peer   id.PeerID
	Part   PartRef
	wanted *wantedPart
}

// NewPartPlan returns the plan for a fetch that starts now.
func NewPartPlan(now time.Duration, parts []PartRef, limits Limits) *PartPlan {
	p := &PartPlan{limits: limits.withDefaults(), sources: make(map[id.PeerID]*partSource), lastProgress: now}
	for _, ref := range parts {
		p.queue = append(p.queue, &wantedPart{PartRef: ref})
	}
	return p
}

// Complete reports whether all parts were fetched.
func (p *PartPlan) Complete() bool { return len(p.queue) == 0 && p.inFlight == 0 }

// Next returns the parts to fetch now from the reachable peers, or the reason why the fetch has failed. The driver
// calls it after each change, and periodically, until the plan is complete.
func (p *PartPlan) Next(now time.Duration, peers []id.PeerID, leader id.PeerID) (next []PartAssignment, err error) {
	if now-p.lastProgress >= p.limits.StallTimeout {
		return nil, fmt.Errorf("snap: nothing arrived for %v%s", p.limits.StallTimeout, p.describeFailures(peers))
	}
	for _, peer := range peers {
		if p.sources[peer] == nil {
			p.sources[peer] = new(partSource)
		}
	}
	if len(peers) == 0 && len(p.sources) > 0 { // an outage; continue as soon as a source returns
		for _, s := range p.sources {
			s.backoff, s.retryAt = 0, 0
		}
		return nil, nil
	}
	available := false // a reachable peer may have one of the queued parts
	for i := 0; i < len(p.queue) && p.inFlight < maxPartsInFlight; {
		w := p.queue[i]
		holders := slices.DeleteFunc(slices.Clone(peers), func(peer id.PeerID) bool { return slices.Contains(w.lacking, peer) })
		available = available || len(holders) > 0
		peer, ok := p.choose(now, holders, leader)
		if !ok && len(w.lacking) == 0 {
			break // all sources are busy
		} else if !ok {
			i++
			continue
		}
		p.queue = slices.Delete(p.queue, i, i+1)
		p.inFlight++
		p.sources[peer].inFlight++
		next = append(next, PartAssignment{peer, w.PartRef, w})
	}
	if p.inFlight > 0 || available || len(p.queue) == 0 {
		return next, nil
	}
	if len(peers) == 0 {
		return nil, errors.New("snap: no other member is reachable")
	}
	if i := slices.IndexFunc(p.queue, func(w *wantedPart) bool { return w.damaged }); i >= 0 {
		return nil, fmt.Errorf("snap: no reachable member has an intact copy of part %s", p.queue[i].Hash.Short())
	}
	return nil, ErrSuperseded
}

// choose returns the least busy of the holders that can take a request now.
func (p *PartPlan) choose(now time.Duration, holders []id.PeerID, leader id.PeerID) (best id.PeerID, ok bool) {
	others := 0
	for _, peer := range holders {
		if peer != leader && now >= p.sources[peer].retryAt {
			others++
		}
	}
	least := maxPartsPerSource
	for _, peer := range holders {
		if s := p.sources[peer]; now >= s.retryAt && s.inFlight < least && (peer != leader || others < 2) {
			best, least, ok = peer, s.inFlight, true
		}
	}
	return best, ok
}

// OnProgress reports that data has arrived, for a part or for another fetch that this one waits for.
func (p *PartPlan) OnProgress(now time.Duration) { p.lastProgress = now }

// OnResponse reports that a part was stored, or the status with which the peer declined it.
func (p *PartPlan) OnResponse(now time.Duration, a PartAssignment, status Status) {
	if status == StatusRejected {
		p.Fail(now, a, "rejected the request")
		return
	}
	s := p.finish(a)
	s.backoff, s.lastFailure, p.lastProgress = 0, "", now
	if w := a.wanted; status != StatusOK {
		w.lacking, w.damaged = append(w.lacking, a.Peer), w.damaged || status == StatusNotReady
		p.queue = slices.Insert(p.queue, 0, w)
	}
}

// Fail reports that a part was not fetched because of a connection error.
func (p *PartPlan) Fail(now time.Duration, a PartAssignment, reason string) {
	s := p.finish(a)
	s.backoff = p.limits.nextBackoff(s.backoff)
	s.retryAt, s.lastFailure = now+s.backoff, reason
	p.queue = slices.Insert(p.queue, 0, a.wanted)
}

func (p *PartPlan) finish(a PartAssignment) *partSource {
	s := p.sources[a.Peer]
	s.inFlight--
	p.inFlight--
	return s
}

// describeFailures describes the last failure of each peer.
func (p *PartPlan) describeFailures(peers []id.PeerID) (text string) {
	for _, peer := range peers {
		if s := p.sources[peer]; s != nil && s.lastFailure != "" {
			text += fmt.Sprintf("; %s %s", p.limits.Describe(peer), s.lastFailure)
		}
	}
	return text
}
