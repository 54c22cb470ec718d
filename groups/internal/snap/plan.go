package snap

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Plan schedules the requests of one fetch. It first requests the manifest from any source and checks it against the
// root. It then requests the chunks in order. Each source gets as many requests as it needs to stay busy, so faster
// sources serve more chunks. The leader has other work, so it is used only while fewer than two other sources are available. A
// source whose response takes longer than Limits.StallTimeout does not count.
//
// A source that times out or does not have the snapshot is retried with backoff. A source that sends wrong data is
// banned. The requests of a failed source are passed to other sources. The fetch fails if nothing arrives for Limits.StallTimeout or
// if all sources are banned.
//
// Chunks are returned in order, and Limits.Window bounds how many are buffered. A Plan is not safe for concurrent use.
type Plan struct {
	root     id.ID
	limits   Limits
	sources  []*source // sorted by peer ID, with the leader last
	manifest *Manifest
	raw      []byte

	window    int            // see LimitWindow; zero selects Limits.Window
	delivered int            // number of chunks returned by NextChunk
	next      int            // first chunk that was never requested
	retry     []int          // chunks to request again, in order
	arrived   map[int][]byte // received chunks that NextChunk has not returned yet
	done      int64          // bytes received

	lastProgress time.Duration // time at which data last arrived
	failed       error
}

// Limits configures a Plan. Zero fields select the defaults.
type Limits struct {
	Window         int           // limit on chunks that are in flight or buffered
	RequestTimeout time.Duration // time without data after which a request fails; default 10 s
	Backoff        time.Duration // initial backoff, which doubles up to 16 times this value; default 500 ms
	StallTimeout   time.Duration // time without data after which the fetch fails; default 30 s

	Describe func(id.PeerID) string // formats a source for errors; default id.PeerID.Short

	RTT func(id.PeerID) time.Duration // round-trip time to a source; if nil, each source gets one request at a time
}

// DefaultWindow is the default of Limits.Window.
const DefaultWindow = 32

func (l Limits) withDefaults() Limits {
	if l.Describe == nil {
		l.Describe = id.PeerID.Short
	}
	l.Window = cmp.Or(l.Window, DefaultWindow)
	l.RequestTimeout = cmp.Or(l.RequestTimeout, 10*time.Second)
	l.Backoff = cmp.Or(l.Backoff, 500*time.Millisecond)
	l.StallTimeout = cmp.Or(l.StallTimeout, 30*time.Second)
	return l
}

// nextBackoff returns the backoff that follows another failure. last is zero after a success.
func (l Limits) nextBackoff(last time.Duration) time.Duration {
	return min(max(2*last, l.Backoff), 16*l.Backoff)
}

// maxTruncated is the number of consecutive truncated responses after which only complete responses of a source count
// as progress. Otherwise a source that never completes a chunk would keep the fetch from failing.
const maxTruncated = 3

// source is a member that can serve the snapshot.
type source struct {
	peer        id.PeerID
	leader      bool
	reachable   bool          // whether the member is reachable
	banned      bool          // whether it has sent wrong data
	lacking     bool          // whether its last response was StatusNotFound
	inFlight    []Request     // requests in flight, in the order of their responses
	ahead       int           // number of requests that may be in flight behind the first
	since       time.Duration // time at which inFlight[0] became the first
	received    int64         // bytes of the response to inFlight[0]
	receivedAt  time.Duration // time at which received last grew, or since
	truncated   int           // responses that ended early since the last success
	backoff     time.Duration // current backoff; zero after a success
	retryAt     time.Duration // end of the backoff
	lastFailure string        // description of the last failure
}

// Assignment tells the driver to send a request to a peer. The driver reports the results of each peer in order, with
// OnResponse or Fail.
type Assignment struct {
	Peer id.PeerID
	Request
}

// NewPlan returns the plan for a fetch that starts now. Use SetSources to add sources.
func NewPlan(now time.Duration, root id.ID, limits Limits) *Plan {
	return &Plan{root: root, limits: limits.withDefaults(), arrived: make(map[int][]byte), lastProgress: now}
}

// SetSources sets the reachable sources and the leader. A source that disappears is used as soon as it returns.
func (p *Plan) SetSources(peers []id.PeerID, leader id.PeerID) {
	for _, s := range p.sources {
		if !s.reachable {
			s.backoff, s.retryAt = 0, 0
		}
		s.reachable, s.leader = false, s.peer == leader
	}
	for _, peerID := range peers {
		s := p.source(peerID)
		if s == nil {
			s = &source{peer: peerID, leader: peerID == leader}
			p.sources = append(p.sources, s)
		}
		s.reachable = true
	}
	slices.SortFunc(p.sources, func(a, b *source) int {
		if a.leader != b.leader {
			if a.leader {
				return 1
			}
			return -1
		}
		return a.peer.Compare(b.peer)
	})
}

func (p *Plan) source(peerID id.PeerID) *source {
	for _, s := range p.sources {
		if s.peer == peerID {
			return s
		}
	}
	return nil
}

// Next returns the requests to send now. The driver calls it after each change, and periodically.
func (p *Plan) Next(now time.Duration) []Assignment {
	if p.failed != nil || p.Complete() {
		return nil
	}
	for _, s := range p.sources {
		if s.busy() && now-s.receivedAt >= p.limits.RequestTimeout {
			p.backOff(s, now, "timed out")
		}
	}
	if now-p.lastProgress >= p.limits.StallTimeout {
		p.failed = fmt.Errorf("snap: nothing arrived for %v%s", p.limits.StallTimeout, p.describeFailures())
		return nil
	}
	if len(p.sources) > 0 && !slices.ContainsFunc(p.sources, func(s *source) bool { return !s.banned }) {
		p.failed = fmt.Errorf("snap: no usable source is left%s", p.describeFailures())
		return nil
	}
	var assignments []Assignment
	others := 0 // usable sources other than the leader
	for _, s := range p.sources {
		if !s.leader && s.usable(now) && (!s.busy() || now-s.since < p.limits.StallTimeout) {
			others++
		}
	}
	for {
		var idlest *source
		for _, s := range p.sources {
			free := s.usable(now) && len(s.inFlight) <= s.ahead && (!s.leader || others < 2)
			if free && (idlest == nil || len(s.inFlight) < len(idlest.inFlight)) {
				idlest = s
			}
		}
		if idlest == nil {
			return assignments
		}
		want, ok := p.nextRequest()
		if !ok {
			return assignments
		}
		if !idlest.busy() {
			idlest.since, idlest.receivedAt = now, now
		}
		idlest.inFlight = append(idlest.inFlight, want)
		assignments = append(assignments, Assignment{idlest.peer, want})
	}
}

func (s *source) busy() bool { return len(s.inFlight) > 0 }

// awaits reports whether the source's next response belongs to r.
func (s *source) awaits(r Request) bool { return s.busy() && s.inFlight[0] == r }

// requestsAhead returns how many requests may wait behind the one that a source is serving. current is the previous
// result, and took is the time between the last two responses. The requests cover two round trips, and their number at
// most doubles in each. The result is zero if a round trip is negligible compared to a response, as on a slow link.
func requestsAhead(current int, took, rtt time.Duration) int {
	if 16*rtt <= took {
		return 0
	}
	return min(current+1, int(2*rtt/max(took, time.Microsecond))+1, DefaultWindow-1)
}

func (s *source) usable(now time.Duration) bool { return s.reachable && !s.banned && now >= s.retryAt }

// LimitWindow reduces the window to a size in bytes, but not below one chunk. It has no effect until the manifest has arrived.
func (p *Plan) LimitWindow(bytes int64) {
	if p.manifest != nil {
		p.window = int(min(max(bytes/int64(p.manifest.Chunk), 1), int64(p.limits.Window)))
	}
}

// nextRequest selects and reserves the next request. It returns false if there is none.
func (p *Plan) nextRequest() (Request, bool) {
	if p.manifest == nil {
		if slices.ContainsFunc(p.sources, (*source).busy) {
			return Request{}, false // the manifest is already requested
		}
		return Request{Manifest: true}, true
	}
	if len(p.retry) > 0 {
		c := p.retry[0]
		p.retry = p.retry[1:]
		return Request{Chunk: c}, true
	}
	if p.next < len(p.manifest.Hashes) && p.next < p.delivered+cmp.Or(p.window, p.limits.Window) {
		p.next++
		return Request{Chunk: p.next - 1}, true
	}
	return Request{}, false
}

// Awaits reports whether a request to the peer is in flight. The driver cancels the requests that have timed out.
func (p *Plan) Awaits(peerID id.PeerID) bool {
	s := p.source(peerID)
	return s != nil && s.busy()
}

// OnProgress reports how many bytes of a peer's next response have arrived so far.
func (p *Plan) OnProgress(now time.Duration, peerID id.PeerID, received int64) {
	s := p.source(peerID)
	if s == nil || !s.busy() || received <= s.received {
		return
	}
	s.received, s.receivedAt = received, now
	if s.truncated < maxTruncated {
		p.lastProgress = now
	}
}

// OnResponse handles a peer's response. The plan takes ownership of bytes.
func (p *Plan) OnResponse(now time.Duration, peerID id.PeerID, r Request, status Status, bytes []byte) {
	s := p.source(peerID)
	if s == nil || !s.awaits(r) {
		return // the request has timed out and was reassigned
	}
	s.lacking = status == StatusNotFound
	switch status {
	case StatusOK:
	case StatusNotReady:
		p.backOff(s, now, "is still writing the snapshot")
		s.backoff, s.retryAt = 0, now+p.limits.Backoff/4
		return
	case StatusNotFound:
		p.backOff(s, now, "does not have the state")
		return
	default:
		p.backOff(s, now, "rejected the request")
		return
	}
	if r.Manifest {
		m, err := DecodeManifest(bytes)
		if err != nil || RootOf(bytes) != p.root {
			p.ban(s, now, "sent a wrong manifest")
			return
		}
		p.manifest, p.raw = m, bytes
	} else {
		if len(bytes) != p.manifest.ChunkSize(r.Chunk) || HashOf(bytes) != p.manifest.Hashes[r.Chunk] {
			p.ban(s, now, fmt.Sprintf("sent a wrong chunk %d", r.Chunk))
			return
		}
		p.arrived[r.Chunk] = bytes
		p.done += int64(len(bytes))
		if p.limits.RTT != nil {
			s.ahead = requestsAhead(s.ahead, now-s.since, p.limits.RTT(peerID))
		}
	}
	s.inFlight, s.since, s.receivedAt = s.inFlight[1:], now, now
	s.backoff, s.retryAt, s.lastFailure = 0, 0, ""
	s.received, s.truncated = 0, 0
	p.lastProgress = now
}

// Fail reports that a request failed because of a connection error.
func (p *Plan) Fail(now time.Duration, peerID id.PeerID, r Request, reason string) {
	if s := p.source(peerID); s != nil && s.awaits(r) {
		p.backOff(s, now, reason)
	}
}

// backOff releases the source's requests for reassignment and starts the source's backoff.
func (p *Plan) backOff(s *source, now time.Duration, reason string) {
	for _, r := range s.inFlight {
		if !r.Manifest {
			p.retry = append(p.retry, r.Chunk)
		}
	}
	slices.Sort(p.retry)
	if s.received > 0 {
		s.truncated++
	}
	s.inFlight, s.ahead, s.received = nil, 0, 0
	s.backoff = p.limits.nextBackoff(s.backoff)
	s.retryAt = now + s.backoff
	s.lastFailure = reason
}

func (p *Plan) ban(s *source, now time.Duration, reason string) {
	p.backOff(s, now, reason)
	s.banned = true
}

// NextChunk returns the next chunk in order, or nil if it has not arrived yet.
func (p *Plan) NextChunk() []byte {
	c := p.arrived[p.delivered]
	if c != nil {
		delete(p.arrived, p.delivered)
		p.delivered++
	}
	return c
}

// Resume restarts the stall timeout after the driver has paused the plan or has waited for other fetches.
func (p *Plan) Resume(now time.Duration) { p.lastProgress = now }

// Superseded reports whether the plan still needs chunks, and all reachable sources have responded that they do not
// have the snapshot.
func (p *Plan) Superseded() bool {
	return len(p.retry) > 0 && slices.ContainsFunc(p.sources, func(s *source) bool { return s.reachable }) &&
		!slices.ContainsFunc(p.sources, func(s *source) bool { return s.reachable && !s.lacking })
}

// Complete reports whether NextChunk has returned all chunks.
func (p *Plan) Complete() bool { return p.manifest != nil && p.delivered == len(p.manifest.Hashes) }

// Manifest returns the decoded and the encoded manifest, or nil if it has not arrived yet.
func (p *Plan) Manifest() (*Manifest, []byte) { return p.manifest, p.raw }

// Progress returns the received and the total size in bytes. total is zero until the manifest has arrived. done includes
// incomplete responses, so it can decrease. It equals total only when all chunks are verified.
func (p *Plan) Progress() (done, total int64) {
	done = p.done
	for _, s := range p.sources {
		done += s.received
	}
	if p.manifest == nil {
		return done, 0
	}
	return max(p.done, min(done, p.manifest.Size-1)), p.manifest.Size
}

// Err returns the reason why the fetch has failed, or nil.
func (p *Plan) Err() error { return p.failed }

// describeFailures describes the last failure of each source.
func (p *Plan) describeFailures() string {
	var text strings.Builder
	for _, s := range p.sources {
		reason := s.lastFailure
		switch {
		case !s.reachable:
			reason = "is unreachable"
		case reason == "":
			continue
		}
		text.WriteString(fmt.Sprintf("; %s %s", p.limits.Describe(s.peer), reason))
	}
	return text.String()
}
