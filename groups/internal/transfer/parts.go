package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// ErrNotPartKeeper reports that a state has parts, but that the state machine does not support them.
var ErrNotPartKeeper = errors.New("groups: the state has parts, but the state machine is not a PartKeeper")

// PartView is the view of a state that has parts. WriteTo writes only the state machine's own view.
type PartView struct {
	View
	Parts *parts.Set // a clone of the state machine's set
	Index core.Index // index of the last command
}

// Release releases the view and the parts.
func (v *PartView) Release() {
	v.Parts.Release()
	v.View.Release()
}

// PartsOf returns the parts of a view, or nil if it is not a [PartView].
func PartsOf(v View) *parts.Set {
	if pv, ok := v.(*PartView); ok {
		return pv.Parts
	}
	return nil
}

// partsIn returns a new set with the parts of a manifest, or nil if the state machine does not support parts.
func (s *Snapshots) partsIn(m *snap.Manifest) *parts.Set {
	if s.parts == nil {
		return nil
	}
	return s.parts.NewSet(m.Parts)
}

// repairChunkSize is the size in bytes of the requests that repair a part.
const repairChunkSize = 256 << 10

// partsDriver adapts Snapshots to parts.Driver.
type partsDriver struct{ *Snapshots }

func (d partsDriver) FetchParts(ctx context.Context, refs []snap.PartRef) error {
	return (&partFetch{Snapshots: d.Snapshots, chunk: repairChunkSize}).run(ctx, refs, func() {})
}

func (d partsDriver) PartsDamaged(n int)    { d.driver.Notify(Event{Kind: PartsDamaged, Damaged: n}) }
func (d partsDriver) PartsFailed(err error) { d.driver.Notify(Event{Kind: PartsFailed, Err: err}) }

// fetchParts fetches the parts of the manifest that this member lacks. They are kept even if the fetch fails.
func (f *fetch) fetchParts() error {
	if f.parts == nil {
		if len(f.manifest.Parts) > 0 {
			return ErrNotPartKeeper
		}
		return nil
	}
	f.set = f.partsIn(f.manifest)
	f.parts.Keep(f.manifest.Parts)
	missing := f.set.Missing()
	if len(missing) > 0 {
		for _, src := range f.sources {
			src.cancel() // the idle stream of the manifest would count toward maxStreamsPerPeer
		}
	}
	f.partBytes, f.missingBytes = snap.SizeOf(f.manifest.Parts), snap.SizeOf(missing)
	if !f.store.Lasting() {
		if err := f.makeRoom(f.missingBytes); err != nil {
			return err
		}
	}
	f.log.Debug("fetching parts", "parts", len(missing), "bytes", f.missingBytes)
	f.partFetch = partFetch{Snapshots: f.Snapshots, root: f.request.Root, chunk: f.manifest.Chunk}
	return f.partFetch.run(f.ctx, missing, func() {
		done := f.partBytes - f.missingBytes + f.partFetch.received.Load()
		f.notify(Event{Kind: Progress, Done: done, Total: f.partBytes + f.manifest.Size})
	})
}

// partFetch executes a snap.PartPlan, with one stream for each part in flight. If a stream fails, the next one continues
// the part at the same byte.
type partFetch struct {
	*Snapshots
	client
	root  id.ID // snapshot that the sources should retain; zero for a repair
	chunk int   // size in bytes of one request

	received atomic.Int64 // bytes of the parts that are stored or in flight
	stored   int          // number of parts that were stored
	sources  []id.PeerID  // members that have sent a part
}

// maxRangesInFlight limits the requests in flight for one part. All parts together then stay within snap.DefaultWindow.
const maxRangesInFlight = 8

// partialPart is the received prefix of a part. One worker at a time uses it.
type partialPart struct {
	writer *parts.Writer // nil until the first response
	size   int64
	peer   id.PeerID // sender of the latest data
	mixed  bool      // the data came from several members
}

// discard deletes the prefix unless the part was stored.
func (x *partialPart) discard() {
	if x.writer != nil {
		x.writer.Abort()
	}
	*x = partialPart{}
}

// partResult is the result of fetching one part from one member.
type partResult struct {
	snap.PartAssignment
	status   snap.Status
	stream   transport.Stream // the stream if it can carry another part, or nil
	mixed    bool             // the data came from several members
	err      error            // error of the connection
	storeErr error            // error of the local store
}

// run fetches and stores parts. It calls progress at the start and after data has arrived. The error is an
// *UnservedError if the other members are the cause.
func (p *partFetch) run(ctx context.Context, refs []snap.PartRef, progress func()) error {
	partial := make(map[snap.PartRef]*partialPart)
	defer func() {
		for _, x := range partial {
			x.discard()
		}
	}()
	// The next part reuses the stream of the previous part, because the window of a new stream grows over several round trips.
	var idle transport.Stream
	defer func() { closeStream(idle) }()
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	now := p.driver.Now
	plan := snap.NewPartPlan(now(), refs, snap.Limits{Describe: p.driver.Describe})
	results := make(chan partResult)
	ticker := time.NewTicker(planInterval)
	defer ticker.Stop()
	var reported int64
	progress()
	for !plan.Complete() {
		peers, leader := p.driver.Sources()
		assignments, err := plan.Next(now(), peers, leader)
		if err != nil {
			return &UnservedError{err}
		}
		for _, a := range assignments {
			x := cmp.Or(partial[a.Part], new(partialPart))
			partial[a.Part] = x
			var s transport.Stream
			if idle != nil && idle.Peer() == a.Peer {
				s, idle = idle, nil
			}
			workers.Go(func() {
				r := p.fetchOne(ctx, a, x, s)
				select {
				case results <- r:
				case <-ctx.Done():
					closeStream(r.stream)
				}
			})
		}
		closeStream(idle)
		idle = nil
		select {
		case r := <-results:
			idle = r.stream
			switch {
			case errors.Is(r.storeErr, parts.ErrWrongContent) && r.mixed:
				plan.Fail(now(), r.PartAssignment, r.storeErr.Error()) // another member may be the cause
			case errors.Is(r.storeErr, parts.ErrWrongContent):
				plan.OnResponse(now(), r.PartAssignment, snap.StatusNotReady) // its copy is damaged
			case r.storeErr != nil:
				return fmt.Errorf("store a part of the state: %w", r.storeErr)
			case r.err != nil:
				plan.Fail(now(), r.PartAssignment, r.err.Error())
				queued := p.reportQueued(p.driver, r.err)
				if queued {
					plan.OnProgress(now())
				}
			default:
				plan.OnResponse(now(), r.PartAssignment, r.status)
				if r.status == snap.StatusOK {
					p.stored++
					if !slices.Contains(p.sources, r.Peer) {
						p.sources = append(p.sources, r.Peer)
					}
				}
			}
		case <-ticker.C:
			if n := p.received.Load(); n != reported {
				reported = n
				plan.OnProgress(now())
				progress()
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// closeStream closes s unless it is nil.
func closeStream(s transport.Stream) {
	if s != nil {
		s.Close()
	}
}

// fetchOne fetches the rest of a part from one member and stores it. It takes ownership of s, or opens a stream if s is nil.
func (p *partFetch) fetchOne(ctx context.Context, a snap.PartAssignment, x *partialPart, s transport.Stream) (r partResult) {
	r.PartAssignment = a
	if s == nil {
		if s, r.err = p.driver.Open(ctx, a.Peer); r.err != nil {
			return r
		}
	}
	var inFlight []snap.PartRange
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	defer func() {
		switch {
		case r.err != nil:
			s.Abort(link.CodeOf(r.err))
		case len(inFlight) > 0:
			s.Abort(link.CodeCancelled)
		default:
			r.stream = s
		}
	}()
	for requested := x.size; x.writer == nil || x.size < a.Part.Size; {
		for len(inFlight) == 0 || len(inFlight) < maxRangesInFlight && requested < a.Part.Size { // an empty part has one range
			next := snap.PartRange{Hash: a.Part.Hash, Offset: requested, Length: int(min(int64(p.chunk), a.Part.Size-requested))}
			if r.err = send(s, &snap.RequestFrame{Group: p.group, Root: p.root, Part: next}); r.err != nil {
				return r
			}
			inFlight, requested = append(inFlight, next), requested+int64(next.Length)
		}
		want := inFlight[0]
		inFlight = inFlight[1:]
		var data []byte
		r.status, data, r.err = p.receive(p.driver, s, &p.received)
		if len(data) > want.Length || (r.err == nil && r.status == snap.StatusOK && len(data) < want.Length) {
			p.received.Add(-int64(len(data)))
			r.status, r.err = snap.StatusNotReady, nil // treat its copy as damaged
		}
		if r.status != snap.StatusOK || (r.err != nil && len(data) == 0) {
			return r
		}
		p.driver.CountBytes(0, len(data))
		if x.writer == nil {
			if x.writer, r.storeErr = p.parts.Create(a.Part); r.storeErr != nil {
				return r
			}
		}
		_, r.storeErr = x.writer.Write(data)
		x.mixed = x.mixed || (x.size > 0 && x.peer != a.Peer)
		x.peer, x.size = a.Peer, x.size+int64(len(data))
		p.buffers.Put(&data)
		if r.storeErr != nil || r.err != nil {
			return r
		}
	}
	r.mixed, r.storeErr = x.mixed, x.writer.Commit()
	if r.storeErr != nil {
		p.received.Add(-x.size)
	}
	x.discard()
	return r
}

// appendPart appends a range of a part to dst. It serves any part that this member has, whichever snapshots name it.
func (s *Snapshots) appendPart(dst []byte, r snap.PartRange) ([]byte, snap.Status) {
	if s.parts == nil {
		return dst, snap.StatusNotFound
	}
	out := slices.Grow(dst, r.Length)[:len(dst)+r.Length]
	switch err := s.parts.ReadFile(r.Hash, out[len(dst):], r.Offset); {
	case errors.Is(err, parts.ErrDamaged):
		return dst, snap.StatusNotReady
	case err != nil:
		return dst, snap.StatusNotFound
	}
	return out, snap.StatusOK
}
