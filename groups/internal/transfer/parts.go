package transfer

import (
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
	"github.com/mosaik-go/mosaik/internal/link"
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
	f.partBytes, f.missingBytes = snap.SizeOf(f.manifest.Parts), snap.SizeOf(missing)
	f.log.Debug("fetching parts", "parts", len(missing), "bytes", f.missingBytes)
	f.partFetch = partFetch{Snapshots: f.Snapshots, root: f.request.Root, chunk: f.manifest.Chunk}
	return f.partFetch.run(f.ctx, missing, func() {
		done := f.partBytes - f.missingBytes + f.partFetch.received.Load()
		f.driver.Notify(Event{Kind: Progress, ID: f.request.ID, Done: done, Total: f.partBytes + f.manifest.Size})
	})
}

// partFetch executes a snap.PartPlan, with one stream for each part.
type partFetch struct {
	*Snapshots
	root  id.ID // snapshot that the sources should retain; zero for a repair
	chunk int   // size in bytes of one request

	received atomic.Int64 // bytes of the parts that are stored or in flight
	stored   int          // number of parts that were stored
	sources  []id.PeerID  // members that have sent a part
	buffers  sync.Pool    // as *[]byte
}

// partResult is the result of fetching one part from one member.
type partResult struct {
	snap.PartAssignment
	status   snap.Status
	err      error // error of the connection
	storeErr error // error of the local store
}

// run fetches and stores parts. It calls progress at the start and after data has arrived. The error is an
// *UnservedError if the other members are the cause.
func (p *partFetch) run(ctx context.Context, refs []snap.PartRef, progress func()) error {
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
			workers.Go(func() {
				select {
				case results <- p.fetchOne(ctx, a):
				case <-ctx.Done():
				}
			})
		}
		select {
		case r := <-results:
			switch {
			case errors.Is(r.storeErr, parts.ErrWrongContent):
				plan.OnResponse(now(), r.PartAssignment, snap.StatusNotReady) // its copy is damaged
			case r.storeErr != nil:
				return fmt.Errorf("store a part of the state: %w", r.storeErr)
			case r.err != nil:
				plan.Fail(now(), r.PartAssignment, r.err.Error())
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

// fetchOne fetches a part from one member and stores it.
func (p *partFetch) fetchOne(ctx context.Context, a snap.PartAssignment) (r partResult) {
	r.PartAssignment = a
	s, err := p.driver.Open(ctx, a.Peer)
	r.err = err
	if err != nil {
		return r
	}
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	var w *parts.Writer
	var offset int64
	defer func() {
		if w != nil {
			w.Abort()
		}
		if r.err != nil {
			s.Abort(link.CodeOf(r.err))
		} else {
			s.Close()
		}
		if r.err != nil || r.storeErr != nil || r.status != snap.StatusOK {
			p.received.Add(-offset)
		}
	}()
	for w == nil || offset < a.Part.Size {
		want := snap.PartRange{Hash: a.Part.Hash, Offset: offset, Length: int(min(int64(p.chunk), a.Part.Size-offset))}
		var data []byte
		r.status, data, r.err = roundTrip(s, &snap.RequestFrame{Group: p.group, Root: p.root, Part: want}, &p.buffers)
		if r.err == nil && r.status == snap.StatusOK && len(data) != want.Length {
			r.err = protocolViolation(errMalformedResponse)
		}
		if r.err != nil || r.status != snap.StatusOK {
			return r
		}
		p.driver.CountBytes(0, len(data))
		if w == nil {
			if w, r.storeErr = p.parts.Create(a.Part); r.storeErr != nil {
				return r
			}
		}
		if _, r.storeErr = w.Write(data); r.storeErr != nil {
			return r
		}
		offset += int64(len(data))
		p.received.Add(int64(len(data)))
		p.buffers.Put(&data)
	}
	r.storeErr = w.Commit()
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
