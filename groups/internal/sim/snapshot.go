package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/id"
)

// snapshot is a local or fetched copy of a state machine. It includes the applied entries, so that replicas can be
// compared whether they applied those entries or fetched them.
type snapshot struct {
	root   core.Root
	state  StateMachine
	log    []Entry
	engine []byte
}

// hash returns the root that identifies the snapshot.
func (s *snapshot) hash() core.Root {
	var b strings.Builder
	b.Write(s.engine)
	for _, name := range slices.Sorted(maps.Keys(s.state)) {
		fmt.Fprintf(&b, "%s=%s ", name, s.state[name])
	}
	fmt.Fprint(&b, s.log)
	return id.Of(b.String())
}

func (s *snapshot) clone() *snapshot {
	return &snapshot{root: s.root, state: maps.Clone(s.state), log: slices.Clone(s.log), engine: s.engine}
}

// takeSnapshot copies the current state. Writing the snapshot takes a random time and may fail.
func (n *Node) takeSnapshot(m *core.Marker) {
	w := n.w
	s := (&snapshot{state: n.State, log: n.Log, engine: w.Bugs.engineState(m.State)}).clone()
	w.After(time.Duration(w.Rng.Int64N(int64(500*time.Millisecond))), func() {
		n.do(func() {
			if w.Rng.IntN(20) == 0 || w.SnapshotsFail {
				n.eng.SnapshotWritten(n.clock(), m.ID, core.Root{}, false)
				return
			}
			s.root = s.hash()
			if w.Bugs.DivergentSnapshots && n.Index == 1 {
				s.root = s.root.Derive([]byte("odd"))
			}
			n.snapshots[m.ID] = s
			n.saveSnapshot(m.ID, s)
			n.eng.SnapshotWritten(n.clock(), m.ID, s.root, false)
		})
	})
}

// handleSnapshotOutput performs the snapshot work that the engine has requested.
func (n *Node) handleSnapshotOutput() {
	for _, marker := range n.out.Drop {
		delete(n.snapshots, marker)
		n.deleteSnapshot(marker)
		if marker == n.seeding {
			n.seeding = 0
		}
	}
	if n.out.Seed != nil {
		n.writeSeed(n.out.Seed)
	}
	for _, d := range n.out.Diverged {
		n.w.tracef("%v diverged: %+v", n, d)
		n.w.Diverged++
	}
	if n.out.Fetch == nil {
		return
	}
	n.fetch = *n.out.Fetch
	if n.fetch.ID != 0 {
		n.scheduleFetch(n.w.now)
	}
}

// scheduleFetch tries to fetch the snapshot from a random member after a short delay. It gives up if no member has
// served the snapshot within five seconds of since.
func (n *Node) scheduleFetch(since time.Duration) {
	w, f := n.w, n.fetch
	after := func(limit time.Duration, what func()) {
		w.After(time.Duration(w.Rng.Int64N(int64(limit))), func() {
			n.do(func() {
				if n.fetch.ID == f.ID {
					what()
				}
			})
		})
	}
	after(300*time.Millisecond, func() {
		from := w.nodes[w.Rng.IntN(len(w.nodes))]
		reachable := func() bool {
			return from.Alive && !from.paused && n.bonds[from.Index] != nil && from.bonds[n.Index] != nil &&
				!w.blocked[[2]int{n.Index, from.Index}] && !w.blocked[[2]int{from.Index, n.Index}]
		}
		marker, s := from.snapshotOf(f.Root)
		switch {
		case w.now-since > 5*time.Second || w.FetchesFail:
			n.eng.Fetched(n.clock(), f.ID, nil, errors.New("no member has it"))
			return
		case from == n || !reachable() || s == nil:
			n.scheduleFetch(since)
			return
		}
		from.do(func() { from.eng.SnapshotUsed(from.clock(), marker) })
		after(2*time.Second, func() {
			if _, still := from.snapshotOf(f.Root); still == nil || !reachable() || w.Rng.IntN(4) == 0 {
				// partial transfer; another member sends the rest
				n.eng.FetchProgress(n.clock(), f.ID, w.Rng.Int64N(1000), 1000)
				n.scheduleFetch(w.now)
				return
			}
			n.fetched = s.clone()
			if n.disk != nil {
				n.fetchedName = n.disk.store(s.clone()) // persisted before it replaces the log
			}
			if w.Bugs.UncheckedState {
				n.fetched.state["x"] = "1"
			}
			n.eng.Fetched(n.clock(), f.ID, s.engine, nil)
		})
	})
}

// snapshotOf returns the snapshot with the given root and its marker. If there are several, it picks the lowest marker.
func (n *Node) snapshotOf(root core.Root) (uint64, *snapshot) {
	for _, marker := range slices.Sorted(maps.Keys(n.snapshots)) {
		if n.snapshots[marker].root == root {
			return marker, n.snapshots[marker]
		}
	}
	return 0, nil
}

// prepareInstall takes the snapshot for an Install. The engine may drop it, or fetch another one, before it is installed.
func (n *Node) prepareInstall(i *core.Install) {
	if i.Saved != 0 {
		n.fetched = n.snapshots[i.Saved].clone()
	} else if i.Marker != 0 {
		n.snapshots[i.Marker] = n.disk.snapshots[n.fetchedName]
		n.diskNames[i.Marker] = n.fetchedName
	}
	n.installQ, n.fetched = append(n.installQ, n.fetched), nil
}

// install replaces the state machine with a fetched or saved snapshot.
func (n *Node) install(i *core.Install) {
	n.w.tracef("%v installs a snapshot of %d commands", n, i.UserIndex)
	n.w.Installed++
	n.State, n.Log, n.installQ = n.installQ[0].state, n.installQ[0].log, n.installQ[1:]
	n.w.addToDigest(nil, n.Index, int(i.UserIndex))
	if n.w.OnSnapshotLoad != nil {
		n.w.OnSnapshotLoad(n)
	}
}

// engineState returns the engine state that a buggy engine would store in a snapshot.
func (b *Bugs) engineState(raw []byte) []byte {
	if !b.SnapshotIndex && !b.SnapshotSessions && !b.SnapshotVotes {
		return raw
	}
	s, err := core.DecodeState(raw)
	if err != nil {
		panic(err)
	}
	if b.SnapshotIndex && s.UserIndex > 0 {
		s.UserIndex--
	}
	if b.SnapshotSessions {
		s.Table.Sessions = member.NewSessions(0)
	}
	for _, row := range s.Table.All() {
		if b.SnapshotVotes {
			row.Voter = false
		}
	}
	return s.Encode()
}
