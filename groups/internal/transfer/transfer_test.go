package transfer

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// firstMarker returns a marker with ID 1.
func firstMarker(index uint64) *core.Marker {
	return &core.Marker{ID: 1, Index: index, Chunk: 1 << 20, State: []byte("engine")}
}

// A third member fetches a snapshot from two members, whether they store it or rewrite it from a view. The third member
// then serves the snapshot itself, because its store is durable.
func TestFetch(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"small": 100, "large": maxInMemorySnapshot + 5<<20 + 17} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				state := strings.Repeat("0123456789abcdef", size/16+1)[:size]
				a, b := w.member(state, memoryImages(t)), w.member(state, memoryImages(t))
				c, d := w.member("", durableImages{memoryImages(t)}), w.member("", memoryImages(t))
				a.snapshots.Take(firstMarker(7))
				b.snapshots.Take(firstMarker(7))
				written := a.event(t, Written)
				if again := b.event(t, Written); written.Err != nil || written.Root.IsZero() || again.Root != written.Root {
					t.Fatalf("%+v, %+v", written, again)
				}
				c.sources, d.sources = []*testMember{a, b}, []*testMember{c}
				for i, m := range []*testMember{c, d} {
					order := core.Fetch{ID: uint64(i + 5), Index: 7, Root: written.Root}
					if !m.snapshots.Fetch(order) {
						t.Fatal("the fetch did not start")
					}
					ev := m.event(t, Fetched)
					if ev.Err != nil || string(ev.State) != "engine" || ev.ID != order.ID || ev.Size != int64(size) || ev.Sources == 0 {
						t.Fatalf("%+v", ev)
					}
					if m.snapshots.Prepared(&core.Install{Fetch: 99}) != nil {
						t.Error("Prepared returned a result for an unknown fetch")
					}
					in := &core.Install{Fetch: order.ID, UserIndex: 3, Marker: 1}
					if m == d {
						in.Marker = 0 // as the engine does for an in-memory store
					}
					if err := m.snapshots.Install(m.snapshots.Prepared(in), in.UserIndex); err != nil {
						t.Fatal(err)
					}
					if string(m.state) != state {
						t.Errorf("the %d fetched bytes differ from the state", len(m.state))
					}
					if m.snapshots.Install(m.snapshots.Prepared(in), in.UserIndex) == nil {
						t.Error("installed twice")
					}
				}
				if size > 10<<20 && (a.sent.Load() == 0 || b.sent.Load() == 0) {
					t.Error("only one member served")
				}
			})
		})
	}
}

// A failed fetch reports its cause, and whether this member or its sources failed.
func TestFetchFails(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		prepare  func(source, m *testMember)
		text     string
		unserved bool
	}{
		"rejected":      {func(source, _ *testMember) { source.rejects = true }, "rejected the request", true},
		"dropped":       {func(source, _ *testMember) { source.snapshots.Drop(1) }, "does not have the state", true},
		"cannot read":   {func(_, m *testMember) { m.fail = errors.New("unreadable") }, "the state machine's Restore: panic: unreadable", false},
		"source closed": {func(source, _ *testMember) { source.snapshots.Close() }, "does not have the state", true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				a, b := w.member("state", memoryImages(t)), w.member("", memoryImages(t))
				a.snapshots.Take(firstMarker(7))
				root := a.event(t, Written).Root
				b.sources = []*testMember{a}
				x.prepare(a, b)
				b.snapshots.Fetch(core.Fetch{ID: 1, Index: 7, Root: root})
				err := b.event(t, Fetched).Err
				if _, unserved := errors.AsType[*UnservedError](err); err == nil || !strings.Contains(err.Error(), x.text) || unserved != x.unserved {
					t.Errorf("%v", err)
				}
			})
		})
	}
}

// Dropping a snapshot of an earlier history does not delete the current history's snapshot at the same raft index.
func TestSameIndexInAnotherHistory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store := durableImages{memoryImages(t)}
		m := w.member("old", store)
		for marker, state := range []string{"old", "new"} {
			m.state = []byte(state)
			m.snapshots.Take(&core.Marker{ID: uint64(marker + 1), Index: 7, Chunk: 1 << 10, State: []byte("engine")})
			m.event(t, Written)
		}
		m.snapshots.Drop(1)
		m.snapshots.Wait()
		list, err := store.List()
		if err != nil || len(list) != 1 {
			t.Fatalf("the store has %v, %v", list, err)
		}
		kept, err := store.Open(list[0])
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(content(kept)); string(got) != "new" {
			t.Errorf("the store has the state %q, %v", got, err)
		}
	})
}

// A state machine that cannot take a snapshot is reported, and no view is leaked.
func TestTakeFails(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		m := w.member("state", memoryImages(t))
		m.fail = errors.New("broken")
		m.snapshots.Take(firstMarker(7))
		if ev := m.event(t, Written); !errors.Is(ev.Err, m.fail) || !ev.Root.IsZero() {
			t.Errorf("%+v", ev)
		}
		m.fail = nil
		m.snapshots.Close()
		m.snapshots.Take(firstMarker(8))
		final := m.snapshots.Final()
		final.Drop()
		final.Capture()
		if _, err := final.WriteTo(new(strings.Builder)); !errors.Is(err, ErrStateGone) {
			t.Error(err)
		}
	})
}

// WriteTo waits for the final state of a history, which is readable until it is dropped.
func TestFinalState(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		m := w.member("the end", memoryImages(t))
		final := m.snapshots.Final()
		time.AfterFunc(time.Second, final.Capture)
		var got strings.Builder
		if _, err := final.WriteTo(&got); err != nil || got.String() != "the end" { // blocks until Capture
			t.Errorf("%q, %v", got.String(), err)
		}
		final.Drop()
		m.snapshots.Wait()
		if _, err := final.WriteTo(&got); !errors.Is(err, ErrStateGone) || m.released.Load() != 1 {
			t.Errorf("%v, %d views released", err, m.released.Load())
		}
	})
}

// A snapshot survives a restart, even if the engine drops it before the state machine has read it. A corrupt snapshot
// is skipped.
func TestSavedSnapshotSurvivesRestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		store := durableImages{memoryImages(t)}
		m := w.member("as it was", store)
		policy := wire.Policy{Expect: 1, MaxVoters: 1}
		ancestry := wire.Ancestry{HistoryID: wire.HistoryID{1}, Founders: []wire.Member{{ID: 1}}, Policy: policy}
		state := &core.State{Ancestry: ancestry, Policy: policy, Index: 7, Term: 1, Conf: &raftpb.ConfState{Voters: []uint64{1}}, Table: member.NewTable(ancestry.Founders, member.NewSessions(0))}
		m.snapshots.Take(&core.Marker{ID: 1, Index: 7, Chunk: 1 << 10, State: state.Encode()})
		if ev := m.event(t, Written); ev.Err != nil {
			t.Fatal(ev.Err)
		}
		damaged, err := store.Create(9)
		if err == nil {
			err = damaged.Commit([]byte("no manifest"))
		}
		if err != nil {
			t.Fatal(err)
		}
		saved, err := OpenSaved(store, slog.New(slog.DiscardHandler))
		if err != nil || len(saved.Engine()) != 1 {
			t.Fatal(saved, err)
		}
		if list, _ := store.List(); len(list) != 2 {
			t.Errorf("the store has %v", list)
		}
		next := &testMember{events: make(chan Event, 10)}
		next.snapshots = New(next, group, next, store, nil, slog.New(slog.DiscardHandler), saved)
		defer next.snapshots.Close()
		marker := saved.Engine()[0].Marker
		next.snapshots.Pin(marker)
		next.snapshots.Drop(marker)
		if err := next.snapshots.Restore(3); err != nil || string(next.state) != "as it was" {
			t.Errorf("%q, %v", next.state, err)
		}
		if err := next.snapshots.Restore(3); err == nil {
			t.Error("restored twice")
		}
		next.snapshots.CaughtUp()
		next.snapshots.Wait()
		if list, _ := store.List(); len(list) > 0 {
			t.Errorf("the store still has %v", list)
		}
	})
}

// A fetched snapshot is deleted from the store when the engine abandons it, before or after it is prepared for
// installation.
func TestAbandonedFetchIsDeleted(t *testing.T) {
	t.Parallel()
	for name, abandon := range map[string]func(*Snapshots){
		"before it is installed": func(s *Snapshots) { s.Fetch(core.Fetch{}) },
		"while the applier lags": func(s *Snapshots) {
			in := &core.Install{Fetch: 5, UserIndex: 3, Marker: 1}
			p := s.Prepared(in)
			s.Drop(in.Marker)
			s.Install(p, in.UserIndex)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				store := durableImages{memoryImages(t)}
				a, b := w.member("state", memoryImages(t)), w.member("", store)
				a.snapshots.Take(firstMarker(7))
				b.sources = []*testMember{a}
				b.snapshots.Fetch(core.Fetch{ID: 5, Index: 7, Root: a.event(t, Written).Root})
				if ev := b.event(t, Fetched); ev.Err != nil {
					t.Fatal(ev.Err)
				}
				abandon(b.snapshots)
				synctest.Wait()
				if list, err := store.List(); err != nil || len(list) > 0 {
					t.Errorf("the store has %v, %v", list, err)
				}
			})
		})
	}
}
