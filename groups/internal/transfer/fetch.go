package transfer

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// planInterval is the interval at which the plan is checked while no response arrives.
const planInterval = 100 * time.Millisecond

// fetch loads one snapshot from other members into a new state machine. It executes a snap.Plan with one stream per
// source, and passes the chunks to the state machine in order as they arrive. If the manifest lists parts, it fetches
// the missing ones before the chunks.
type fetch struct {
	*Snapshots
	Prepared
	client
	ctx           context.Context
	cancel        context.CancelFunc
	responses     chan response // results from the runSource goroutines
	sources       map[id.PeerID]*source
	wg            sync.WaitGroup
	chunksWritten core.Index    // number of chunks passed to the state machine; owned by pump
	done          chan struct{} // closed when the fetch no longer writes to the store

	eventMu sync.Mutex // guards event, and request.ID outside the group's loop
	event   Event      // the latest event

	complete  bool        // all chunks were sent to feed
	released  bool        // makeRoom has released the old state
	needsRoom atomic.Bool // makeRoom is waiting, so the memory cannot hold a detached fetch

	partFetch    partFetch
	partBytes    int64 // size of all parts
	missingBytes int64 // size of the parts that this member lacked
}

// Prepared is a new state machine that holds a fetched snapshot. It is complete once [Fetched] is sent.
type Prepared struct {
	request  core.Fetch
	name     uint64 // name of the snapshot in the store
	state    any    // result of Snapshotter.Prepare
	staged   bool   // the snapshot is only in the store, and state is nil
	manifest *snap.Manifest
	raw      []byte     // encoded manifest
	set      *parts.Set // parts of the state; nil if the state machine does not support parts
}

// Fetch cancels the current fetch and starts the fetch that the engine requested. A [Fetched] event reports the result.
// Fetch returns false if the request is empty or the state machine is not a Snapshotter. Only the group's loop may call
// Fetch, Fetching and Prepared. A canceled fetch may be continued; see detachedFetch.
func (s *Snapshots) Fetch(request core.Fetch) bool {
	switch f := s.fetch; {
	case f == nil:
	case request.ID == 0 && !s.store.Lasting() && f.latestEvent().Kind == Progress && !f.needsRoom.Load():
		s.detached = f.detach()
	default:
		f.abort()
	}
	s.fetch = nil
	if request.ID == 0 || s.machine == nil {
		return false
	}
	s.fetch, s.detached = s.detached.claim(request.Root), nil
	if s.fetch != nil {
		s.fetch.setID(request.ID)
		return true
	}
	f := &fetch{
		Snapshots: s, request: request, name: newName(),
		responses: make(chan response), sources: make(map[id.PeerID]*source), done: make(chan struct{}),
	}
	f.ctx, f.cancel = context.WithCancel(s.ctx)
	s.fetch = f
	s.log.Info("fetching the state of the group", "root", request.Root.Short())
	s.work.Go(func() {
		defer f.cancel()
		start := time.Now()
		state, err := f.run()
		f.cancel()
		f.wg.Wait()
		if err != nil {
			f.discardState()
		}
		close(f.done)
		if s.ctx.Err() != nil {
			return
		}
		if errors.Is(err, snap.ErrSuperseded) && f.partFetch.stored > 0 {
			err = core.ErrFetchSuperseded
		}
		ev := Event{
			Kind: Fetched, State: state, Err: err, Index: request.Index, Missing: f.missingBytes,
			Sources: max(len(f.sources), len(f.partFetch.sources)), Took: time.Since(start),
		}
		if f.manifest != nil {
			ev.Size = f.manifest.Size + f.missingBytes
		}
		f.notify(ev)
	})
	return true
}

// abort cancels the fetch and deletes its data from the store, except for the parts.
func (f *fetch) abort() {
	f.cancel()
	f.work.Go(func() {
		<-f.done
		f.mu.Lock()
		f.closeStagedLocked(f.name)
		f.mu.Unlock()
		if f.store.Lasting() {
			f.store.Drop(f.name)
		}
		f.set.Release()
		f.discardState()
	})
}

// discardState discards the state machine that the fetch has restored, if there is one.
func (f *fetch) discardState() {
	if d, ok := f.state.(Discarder); ok {
		d.Discard()
	}
}

// Fetching reports whether a fetch is in progress or waits for Install.
func (s *Snapshots) Fetching(fetch uint64) bool { return s.fetch != nil && s.fetch.request.ID == fetch }

// Prepared returns the result of a completed fetch for Install, or nil if there is none. If in has a marker, Prepared
// also registers the snapshot, because the engine may drop it before it is installed.
func (s *Snapshots) Prepared(in *core.Install) *Prepared {
	if !s.Fetching(in.Fetch) {
		return nil
	}
	p := &s.fetch.Prepared
	s.fetch = nil
	s.CaughtUp()
	if in.Marker != 0 {
		s.adopt(in.Marker, p)
	}
	return p
}

var errSnapshotMissing = errors.New("groups: the snapshot to install is missing")

// Install replaces the state machine with a prepared state machine whose last command has the given user index. The
// applier calls it.
func (s *Snapshots) Install(p *Prepared, user core.Index) error {
	if p == nil {
		return errSnapshotMissing
	}
	if p.staged {
		return s.installStaged(p, user)
	}
	return s.driver.Guard(func() { s.machine.Install(p.state, user) })
}

// adopt registers a fetched and stored snapshot, and opens it in the background so that it can be served.
func (s *Snapshots) adopt(marker uint64, p *Prepared) {
	x := &snapshot{
		marker: marker, name: p.name, cancel: func() {}, stored: true,
		root: p.request.Root, manifest: p.manifest, raw: p.raw, parts: p.set.Clone(),
		readers: 1, // the call below
	}
	if !s.add(x) {
		return
	}
	s.deferred.add(func() {
		data, err := s.store.Open(x.name)
		if err != nil {
			s.log.Warn("cannot open the fetched snapshot", "err", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil {
			x.data = data
		} else {
			x.unopened = true // the log depends on the image and its parts, so it stays registered
		}
		s.releaseLocked(x)
	})
}

// UnservedError reports that a fetch failed because no member served the snapshot. This member is not the cause, so the
// next fetch may succeed.
type UnservedError struct{ error }

// Unwrap returns the cause.
func (e *UnservedError) Unwrap() error { return e.error }

// run fetches the snapshot and returns the engine's part of it.
func (f *fetch) run() ([]byte, error) {
	f.limits.chunks.AddUsers(1)
	defer f.limits.chunks.AddUsers(-1)
	now := f.driver.Now
	plan := snap.NewPlan(now(), f.request.Root, snap.Limits{Describe: f.driver.Describe, RTT: f.driver.RTT})
	plan.SetSources(f.driver.Sources())
	var feed chan []byte // nil until the manifest and the parts have arrived
	var restored chan error
	feeding := false
	defer func() {
		if feeding {
			close(feed)
			<-restored
		}
	}()
	ticker := time.NewTicker(planInterval)
	defer ticker.Stop()
	var head []byte
	var reported int64
	for {
		if f.manifest == nil {
			f.manifest, f.raw = plan.Manifest()
			if f.manifest != nil {
				if err := f.fetchParts(); err != nil {
					return nil, err
				}
				f.log.Debug("fetching chunks", "chunks", len(f.manifest.Hashes), "bytes", f.manifest.Size)
				plan.Resume(now())
				plan.SetSources(f.driver.Sources())
				feed, restored = f.restore()
				feeding = true
			}
		}
		if head != nil { // the fetch waits for Restore or for the store, so the sources are not at fault
			plan.Resume(now())
		}
		plan.LimitWindow(f.limits.chunks.Share())
		f.dispatch(plan)
		if err := plan.Err(); err != nil {
			return nil, &UnservedError{err}
		}
		if f.partBytes > 0 && plan.Superseded() {
			return nil, &UnservedError{snap.ErrSuperseded}
		}
		if head == nil {
			head = plan.NextChunk()
		}
		if head == nil && plan.Complete() {
			f.complete = true
			f.progress(plan)
			close(feed)
			feeding = false
			select {
			case err := <-restored:
				return f.manifest.Engine, err
			case <-f.ctx.Done():
				<-restored
				return nil, f.ctx.Err()
			}
		}
		to := feed
		if head == nil {
			to = nil
		}
		select {
		case to <- head:
			head = nil
		case r := <-f.responses:
			f.onResponse(plan, r)
		case <-ticker.C:
			for peer, src := range f.sources {
				plan.OnProgress(now(), peer, src.received.Load())
			}
			plan.SetSources(f.driver.Sources())
			if done, _ := plan.Progress(); done != reported {
				reported = done
				f.progress(plan)
			}
		case err := <-restored:
			feeding = false
			close(feed)
			if err == nil {
				err = errors.New("groups: the state machine did not read all of its state")
			}
			return nil, err
		case <-f.ctx.Done():
			return nil, f.ctx.Err()
		}
	}
}

func (f *fetch) progress(plan *snap.Plan) {
	done, total := plan.Progress()
	f.notify(Event{Kind: Progress, Done: f.partBytes + done, Total: f.partBytes + total})
}
