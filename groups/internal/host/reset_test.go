package host

import (
	"context"
	"io"
	"log/slog"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// When the engine enters a new history, the commands of the old history are applied before the state machine is reset.
// Raft indices of the two histories are never mixed, and watchers are notified of the reset.
func TestReset(t *testing.T) {
	t.Parallel()
	m := &sumMachine{}
	e := &fakeEngine{}
	g := newTestGroup(t, e, m, GroupConfig{})
	for range 5 {
		g.Do(t.Context(), newTestCall("x"))
	}
	_, resetDone := g.Progress.Position()
	hold, held := make(chan struct{}), make(chan struct{})
	m.hook = func(it core.Item) {
		if string(it.Payload) == "old" {
			close(held)
			<-hold
		}
	}
	old := newTestCall("old")
	done := make(chan struct{})
	go func() { g.Do(context.Background(), old); close(done) }()
	<-held

	reset := true
	e.enter()() // the loop is idle, so nothing else uses the engine
	e.before = func(out *core.Output) {
		if reset {
			reset = false
			out.Reset = true
			e.user, e.raft = 0, 0
		}
	}
	g.tickOrPark(0, false, new(bond.PulseBatch))
	read := make(chan error)
	go func() { _, err := g.AwaitRead(context.Background(), NewRead()); read <- err }()
	fresh := newTestCall("new")
	applied := make(chan struct{})
	go func() { g.Do(context.Background(), fresh); close(applied) }()
	close(hold)
	<-done
	<-applied
	if err := <-read; err != nil {
		t.Fatal(err)
	}
	<-resetDone
	if old.First != 6 || fresh.First != 1 || g.Progress.Applied() != 1 || m.reset != 1 || m.sum != 1 {
		t.Errorf("old call at %d, new at %d, applied %d, %d resets, sum %d", old.First, fresh.First, g.Progress.Applied(), m.reset, m.sum)
	}
	g.tickOrPark(0, false, new(bond.PulseBatch))
	g.roles.wg.Wait()
	if e.applied != e.raft {
		t.Errorf("the engine's applied index is %d, want %d", e.applied, e.raft)
	}
}

// snapshotMachine is a sumMachine that can install snapshots.
type snapshotMachine struct {
	*sumMachine
	installed []string // content of each installed snapshot
}

func (m *snapshotMachine) Peek() (transfer.View, error) { return m.View() }
func (m *snapshotMachine) View() (transfer.View, error) { return nil, io.ErrUnexpectedEOF }
func (m *snapshotMachine) Prepare(r io.Reader, _ *parts.Set) (any, error) {
	b, err := io.ReadAll(r)
	return string(b), err
}
func (m *snapshotMachine) Install(state any, _ core.Index) {
	m.installed = append(m.installed, state.(string))
	if m.reset > 0 {
		m.t.Error("the state of the old history was installed in the new one")
	}
}

// A member may restart from a snapshot and learn in the same flush that it was removed. The snapshot is installed
// before the reset, even though the engine drops it immediately.
func TestSavedSnapshotIsInstalledBeforeReset(t *testing.T) {
	t.Parallel()
	store := durableImages{memoryImages(t)}
	w, err := store.Create(7)
	if err != nil {
		t.Fatal(err)
	}
	chunker := snap.NewChunker(w, 100, savedState().Encode())
	io.WriteString(chunker, "state")
	manifest, err := chunker.Manifest()
	if err == nil {
		err = w.Commit(manifest.Encode())
	}
	if err != nil {
		t.Fatal(err)
	}
	saved, err := transfer.OpenSaved(store, slog.New(slog.DiscardHandler))
	if err != nil || len(saved.Engine()) != 1 {
		t.Fatal(saved, err)
	}
	m := &snapshotMachine{sumMachine: &sumMachine{t: t}}
	first := true
	e := &fakeEngine{t: t, before: func(out *core.Output) {
		if first {
			first = false
			out.Apply = append(out.Apply, core.Apply{RaftIndex: 7, Install: &core.Install{Saved: 1, UserIndex: 4}})
			out.Reset, out.ResetAfter = true, 1
			out.Drop = append(out.Drop, 1)
		}
	}}
	g := openTestGroup(t, e, m, GroupConfig{}, saved)
	c := newTestCall("new")
	g.Do(t.Context(), c)
	if c.Failure != 0 || c.First != 1 || m.reset != 1 || m.sum != 1 || len(m.installed) != 1 || m.installed[0] != "state" {
		t.Errorf("call failed with %v, is at %d; %d resets, sum %d, installed %q", c.Failure, c.First, m.reset, m.sum, m.installed)
	}
}

// savedState returns the engine's part of a snapshot.
func savedState() *core.State {
	policy := wire.Policy{Expect: 1, MaxVoters: 1}
	ancestry := wire.Ancestry{HistoryID: wire.HistoryID{1}, Founders: []wire.Member{{ID: 1}}, Policy: policy}
	return &core.State{
		Ancestry: ancestry, Policy: policy, Index: 7, Term: 1, Conf: &raftpb.ConfState{Voters: []uint64{1}},
		Table: member.NewTable(ancestry.Founders, member.NewSessions(0)),
	}
}

func memoryImages(t *testing.T) logstore.Images {
	t.Helper()
	log, err := logstore.Memory().Open(id.Of("snapshots"), nil)
	if err != nil {
		t.Fatal(err)
	}
	return log.Images()
}

// durableImages is an in-memory snapshot store that claims to be durable.
type durableImages struct{ logstore.Images }

func (durableImages) Lasting() bool { return true }
