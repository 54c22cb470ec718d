package transfer

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

const slowStateSize = 2 << 20

// slowMember is a testMember that may keep its state in parts, and that has no sources during an outage.
type slowMember struct {
	*testMember
	set         *parts.Set
	outageStart time.Time
	outageEnd   time.Time
}

func (m *slowMember) View() (View, error) {
	v, err := m.testMember.View()
	return &PartView{View: v, Parts: m.set.Clone()}, err
}

func (m *slowMember) Sources() ([]id.PeerID, id.PeerID) {
	if now := time.Now(); now.After(m.outageStart) && now.Before(m.outageEnd) {
		return nil, id.PeerID{}
	}
	return m.testMember.Sources()
}

func (w *world) slowMember() *slowMember {
	m, table := &slowMember{testMember: w.member("", memoryImages(w.T))}, parts.NewTable()
	m.events = make(chan Event, 10_000)
	m.snapshots = New(m, group, m, memoryImages(w.T), table, slog.New(slog.DiscardHandler), nil)
	m.set = table.NewSet(nil)
	return m
}

// slowFetch is a member that is about to fetch a snapshot.
type slowFetch struct {
	*world
	*slowMember
	inParts bool
	request core.Fetch
}

// overSlowLinks runs fn for a state in chunks and for a state in parts. There is one source for each bandwidth.
func overSlowLinks(t *testing.T, bandwidths []int, fn func(*testing.T, *slowFetch)) {
	t.Parallel()
	state := make([]byte, slowStateSize)
	rand.NewChaCha8([32]byte{}).Read(state)
	for name, inParts := range map[string]bool{"chunks": false, "parts": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				f := &slowFetch{world: w, slowMember: w.slowMember(), inParts: inParts}
				for _, bandwidth := range bandwidths {
					src := w.slowMember()
					if inParts {
						src.set.Put(1, bytes.Clone(state[:slowStateSize/2]))
						src.set.Put(2, bytes.Clone(state[slowStateSize/2:]))
					} else {
						src.state = state
					}
					src.snapshots.Take(firstMarker(7))
					f.request = core.Fetch{ID: 1, Index: 7, Root: src.event(t, Written).Root}
					f.sources = append(f.sources, src.testMember)
					w.SetLink(src.host.ID(), f.host.ID(), simnet.Link{Delay: 800 * time.Millisecond, Bandwidth: bandwidth})
				}
				fn(t, f)
			})
		})
	}
}

// finish waits until the fetch has succeeded, and returns the longest time without a Progress event.
func (f *slowFetch) finish(limit time.Duration) (gap time.Duration) {
	f.Helper()
	start := time.Now()
	for last := start; ; last = time.Now() {
		ev := <-f.events
		gap = max(gap, time.Since(last))
		if ev.Err != nil || time.Since(start) > limit {
			f.Fatalf("after %v: %+v", time.Since(start), ev)
		}
		if ev.Kind == Fetched && ev.ID == f.request.ID {
			return gap
		}
	}
}

func (f *slowFetch) wantSentOnce() {
	f.Helper()
	if sent := f.sources[0].sent.Load(); sent > slowStateSize+1000 {
		f.Errorf("%d bytes were sent for a state of %d", sent, slowStateSize)
	}
}

func TestSlowFetchReportsProgress(t *testing.T) {
	overSlowLinks(t, []int{10_000}, func(t *testing.T, f *slowFetch) {
		f.snapshots.Fetch(f.request)
		if gap := f.finish(230 * time.Second); gap > 5*time.Second {
			t.Errorf("no progress was reported for %v", gap)
		}
		f.wantSentOnce()
		if used := len(f.sources[0].events); used < 100 {
			t.Errorf("the source reported only %d uses of its snapshot", used)
		}
	})
}

func TestFetchContinuesAfterOutage(t *testing.T) {
	overSlowLinks(t, []int{20_000}, func(t *testing.T, f *slowFetch) {
		f.outageStart, f.outageEnd = time.Now().Add(90*time.Second), time.Now().Add(110*time.Second)
		f.snapshots.Fetch(f.request)
		time.Sleep(time.Until(f.outageStart))
		f.Isolate(f.host.ID())
		time.Sleep(time.Until(f.outageEnd))
		f.Heal()
		if f.inParts {
			f.finish(35 * time.Second)
		} else {
			f.finish(65 * time.Second) // the second chunk starts again
		}
	})
}

func TestFetchContinuesAfterRejoin(t *testing.T) {
	for name, rejoin := range map[string]time.Duration{"in flight": time.Second, "complete": 19 * time.Second} {
		t.Run(name, func(t *testing.T) {
			overSlowLinks(t, []int{125_000}, func(t *testing.T, f *slowFetch) {
				f.snapshots.Fetch(f.request)
				time.Sleep(10 * time.Second)
				f.snapshots.Fetch(core.Fetch{})
				time.Sleep(rejoin)
				f.request.ID++
				f.snapshots.Fetch(f.request)
				f.finish(15 * time.Second)
				f.wantSentOnce()
				if f.snapshots.Prepared(&core.Install{Fetch: f.request.ID}) == nil {
					t.Error("there is no state to install")
				}
			})
		})
	}
}

func TestDetachedFetchExpires(t *testing.T) {
	overSlowLinks(t, []int{10_000}, func(t *testing.T, f *slowFetch) {
		f.snapshots.Fetch(f.request)
		time.Sleep(10 * time.Second)
		f.snapshots.Fetch(core.Fetch{})
		start := time.Now()
		f.snapshots.work.Wait()
		if took := time.Since(start); took != 20*time.Second {
			t.Errorf("the fetch ended after %v", took)
		}
	})
}

func TestTricklingSourceIsReplaced(t *testing.T) {
	overSlowLinks(t, []int{2000, 1 << 20}, func(t *testing.T, f *slowFetch) {
		f.snapshots.Fetch(f.request)
		f.finish(30 * time.Second)
	})
}

func TestStalledFetchFails(t *testing.T) {
	overSlowLinks(t, []int{20_000}, func(t *testing.T, f *slowFetch) {
		f.snapshots.Fetch(f.request)
		time.Sleep(40 * time.Second)
		f.Isolate(f.host.ID())
		start := time.Now()
		ev := f.event(t, Fetched)
		if took := time.Since(start); ev.Err == nil || took < 29*time.Second || took > 31*time.Second {
			t.Errorf("after %v: %v", took, ev.Err)
		}
	})
}

func TestFetchesWaitForFreeStream(t *testing.T) {
	overSlowLinks(t, []int{125_000}, func(t *testing.T, f *slowFetch) {
		const fetches = maxStreamsPerPeer + 1
		for range fetches {
			s := New(f.slowMember, group, f.slowMember, memoryImages(t), parts.NewTable(), slog.New(slog.DiscardHandler), nil)
			defer s.Wait()
			defer s.Close()
			s.Fetch(f.request)
		}
		deadline := time.Now().Add(185 * time.Second) // the data takes 151 s, and the link may be idle during backoffs
		for range fetches {
			f.finish(time.Until(deadline))
		}
	})
}

func TestFetchBehindStalledStreamsFails(t *testing.T) {
	overSlowLinks(t, []int{125_000}, func(t *testing.T, f *slowFetch) {
		f.sources[0].host.Handle(snap.Protocol, func(s transport.Stream) { s.Abort(link.CodeOverloaded) })
		f.snapshots.Fetch(f.request)
		if f.event(t, Fetched).Err == nil {
			t.Error("the fetch succeeded")
		}
	})
}

// With one request at a time, the small chunks would take 100 s or more.
func TestFetchPipelinesRequests(t *testing.T) {
	overSlowLinks(t, []int{125_000}, func(t *testing.T, f *slowFetch) {
		marker := firstMarker(8)
		marker.ID, marker.Chunk = 2, 16<<10
		f.sources[0].snapshots.Take(marker)
		f.request.Root = f.sources[0].event(t, Written).Root
		f.snapshots.Fetch(f.request)
		f.finish(40 * time.Second)
	})
}
