package pebble_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

var copyPath = regexp.MustCompile(`(?:its commands are|the earlier state is) in ([^;]+)`)

// reportedCopy waits until the only group of a node reports dropped writes, and returns the file that the note names.
func reportedCopy(net *testnet.Net, i int) (path string) {
	net.WaitUntil("a note that names a copy", func() error {
		g := net.Node(i).Status().Groups[0]
		if k := slices.Index(g.NoteCodes, status.CodeWritesDropped); k >= 0 {
			if match := copyPath.FindStringSubmatch(g.Notes[k]); match != nil {
				path = match[1]
				return nil
			}
		}
		return fmt.Errorf("node %d has the notes %q", i, g.Notes)
	})
	return path
}

// checkSavedLines checks that the copy of a node holds exactly the given commands, of which the first has the given index.
func (cl *cluster) checkSavedLines(i int, first groups.Index, want ...string) {
	cl.t.Helper()
	path := reportedCopy(cl.net, i)
	data, err := os.ReadFile(path)
	if err != nil || !strings.HasSuffix(path, ".commands.jsonl") {
		cl.t.Fatalf("the copy %s: %v", path, err)
	}
	var got []string
	for line := range bytes.Lines(data) {
		var saved struct {
			Index   groups.Index
			Command string
			Encoded []byte
		}
		if err := json.Unmarshal(line, &saved); err != nil {
			cl.t.Fatalf("%s: %v", line, err)
		}
		var decoded string
		err := codec.Must(codec.For[string]()).Decode(saved.Encoded, &decoded)
		if err != nil || decoded != saved.Command || saved.Index != first+groups.Index(len(got)) {
			cl.t.Errorf("line %d of the copy is %s, which decodes to %q, %v", len(got)+1, line, decoded, err)
		}
		got = append(got, decoded)
	}
	if !slices.Equal(got, want) {
		cl.t.Errorf("node %d has saved %q, want %q", i, got, want)
	}
}

// waitInHistory waits until the given nodes are online in a history.
func (cl *cluster) waitInHistory(history string, all ...int) {
	cl.t.Helper()
	for _, i := range all {
		cl.net.WaitUntil("history "+history, func() error {
			if s := cl.groups[i].Status(); !s.Online || s.History != history {
				return fmt.Errorf("node %d: %s", i, s)
			}
			return nil
		})
	}
}

// A state machine without snapshots gets no commands of the history that loses an ordered merge. The loser saves them.
func TestOrderedMergeSavesCommands(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newSeparateNodes(t, 2, groups.ExpectMembers(1))
		lines := [][]string{{"one", "two", "three"}, {"a \"quoted\"\nline", "another line"}}
		for i := range lines {
			cl.join(i)
			cl.waitOnline(i)
			for _, line := range lines[i] {
				cl.write(i, line)
			}
		}
		kept := cl.groups[0].Status().History
		cl.connect(0, 1)
		cl.net.WaitFor("the smaller history to go offline", func() bool {
			s := cl.groups[1].Status()
			return !s.Online && len(s.Conflicts) == 1
		})
		if err := cl.groups[1].Merge(t.Context(), kept, groups.KeepHistory(kept)); err != nil {
			t.Fatal(err)
		}
		cl.waitInHistory(kept, 0, 1)
		cl.checkLines(lines[0], 0, 1)
		cl.checkSavedLines(1, 1, lines[1]...)
	})
}

// Hosts that return after a recovery save the commands that the recovered history lacks, and do not apply them there.
func TestMergeAfterRecoverySavesCommands(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		cl.write(0, "shared")
		cl.checkLines([]string{"shared"}, 2)
		cl.net.Close(2)
		cl.write(0, "old one")
		cl.write(1, "old two")
		cl.net.Close(0)
		cl.net.Close(1)
		cl.recoverStore(2)
		cl.write(2, "new")

		cl.restart(0)
		cl.restart(1)
		cl.waitInHistory(cl.groups[2].Status().History, 0, 1)
		cl.checkLines([]string{"shared", "new"}, 0, 1, 2)
		for i := range 2 {
			cl.checkSavedLines(i, 2, "old one", "old two")
		}
	})
}

// recoverStore recovers the store of a stopped node, and waits until the restarted node is online.
func (cl *cluster) recoverStore(i int) {
	cl.t.Helper()
	if err := groups.RecoverStore(cl.t.Context(), cl.stores[i], inspectOnlyGroup(cl.t, cl.stores[i])); err != nil {
		cl.t.Fatal(err)
	}
	cl.restart(i)
	cl.waitOnline(i)
}

// An operator keeps the smaller history. It gets only the writes of the other that leave its own alone.
func TestMergeKeepsChosenHistory(t *testing.T) {
	t.Parallel()
	for name, asked := range map[string]int{"on the kept side": 0, "on the other side": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cl, d := newSeparateNodes(t, 2), &disaster{T: t}
				open := func(n *mosaik.Network, name string, opts ...collections.Option) *collections.Map[int, int] {
					m, err := collections.NewMap[int, int](n, name, opts...)
					d.ok(m, err)
					d.online(m.When().Online)
					return m
				}
				wantEntries := func(m *collections.Map[int, int], want map[int]int) {
					t.Helper()
					d.online(m.Strong)
					if got := maps.Collect(m.All()); !maps.Equal(got, want) {
						t.Errorf("the map has %v, want %v", got, want)
					}
				}
				sides := []*collections.Map[int, int]{open(cl.net.Node(0), "m"), open(cl.net.Node(1), "m")}
				small, large := sides[0], sides[1]
				d.ok(small.Put(t.Context(), 1, 10))
				d.ok(small.Put(t.Context(), 2, 20))
				for _, key := range []int{1, 2, 3} {
					d.ok(large.Put(t.Context(), key, -key))
				}
				d.ok(large.Delete(t.Context(), 2))
				kept := small.Status().Group.History

				cl.connect(0, 1)
				cl.net.WaitFor("the conflict", func() bool { return !small.Status().Online && len(large.Status().Group.Conflicts) == 1 })
				service, err := host.Attach(node.Of(cl.net.Node(asked)))
				d.ok(service, err)
				g := sides[asked].Status().Group
				order := node.MergeOrder{History: g.Conflicts[0], Keep: kept}
				d.online(func(ctx context.Context) error { return service.Merge(ctx, g.Group, order) })
				cl.net.WaitFor("the kept history", func() bool { return large.Status().Online && large.Status().Group.History == kept })
				for _, m := range sides {
					wantEntries(m, map[int]int{1: 10, 2: 20, 3: -3})
				}
				saved := groups.StartFrom(groups.BackupIn(reportedCopy(cl.net, 1), ""))
				wantEntries(open(cl.net.Node(1), "copy", collections.WithGroup(saved)), map[int]int{1: -1, 3: -3})
			})
		})
	}
}

// The log of an old host has the commands that a backup already contains, so a restored history gets none of its commands.
func TestMergeIntoRestoredListRepeatsNoItem(t *testing.T) {
	runDisaster(t, func(d *disaster, _ *mosaik.Network) {
		open := func(n *mosaik.Network, items ...int) *collections.Vec[int] {
			v, err := collections.NewVec[int](n, "list")
			d.ok(v, err)
			d.online(v.When().Online)
			for _, item := range items {
				d.ok(v.PushBack(d.Context(), item))
			}
			return v
		}
		oldHost := d.net.IndexOf(d.server.ID())
		old := open(d.server, 1, 2)
		d.save(old)
		d.ok(old.PushBack(d.Context(), 3))
		d.net.Kill(oldHost)
		d.startServer()
		restored := open(d.server, 4)
		kept := restored.Status().Group.History

		old, err := collections.NewVec[int](d.net.Restart(oldHost), "list")
		d.ok(old, err)
		d.net.WaitFor("the conflict", func() bool { return len(old.Status().Group.Conflicts) == 1 })
		d.online(func(ctx context.Context) error { return old.Merge(ctx, kept) })
		d.net.WaitFor("the restored history", func() bool { return old.Status().Online && old.Status().Group.History == kept })
		for _, v := range []*collections.Vec[int]{restored, old} {
			d.online(v.Strong)
			var items []int
			for _, item := range v.All() {
				items = append(items, item)
			}
			if want := []int{1, 2, 4}; !slices.Equal(items, want) {
				d.Errorf("the list has %v, want %v", items, want)
			}
		}
		reportedCopy(d.net.Net, oldHost)
	})
}

// A removed member has the last copy of a write, because the group was recovered from a shorter log. The member keeps its log, and
// both remedies in its status work.
func TestRemovedMemberKeepsWritesThatRecoveryLacks(t *testing.T) {
	t.Parallel()
	const removed, lagging = 3, 4
	for remedy, follow := range map[string]func(*testing.T, *cluster){
		`save the copy with "mosaik store backup `: func(t *testing.T, cl *cluster) {
			store, group := cl.stores[removed], inspectOnlyGroup(t, cl.stores[removed]).Group
			var saved bytes.Buffer
			if _, err := groups.BackupStore(t.Context(), store, group, &saved); err != nil {
				t.Fatal(err)
			}
			if info, err := groups.CheckBackup(&saved); err != nil || info.Index != 2 {
				t.Errorf("the copy is a %v, %v; want 2 commands", info, err)
			}
			if err := groups.DeleteStored(t.Context(), store, group); err != nil {
				t.Fatal(err)
			}
			cl.restart(removed)
			cl.waitInHistory(cl.groups[lagging].Status().History, removed)
			cl.checkLines([]string{"shared", "new"}, removed, lagging)
		},
		`stop the nodes of that history too, and continue the copy with "mosaik store recover `: func(t *testing.T, cl *cluster) {
			cl.net.Close(lagging)
			cl.recoverStore(removed)
			cl.restart(lagging)
			// The other history has a write that no recovery has given up, so the merge needs an order.
			kept := cl.groups[removed].Status().History
			cl.net.WaitFor("the conflict", func() bool { return slices.Contains(cl.groups[lagging].Status().Conflicts, kept) })
			if err := cl.groups[lagging].Merge(t.Context(), kept); err != nil {
				t.Fatal(err)
			}
			cl.waitInHistory(kept, lagging)
			cl.checkLines([]string{"shared", "last"}, removed, lagging)
			cl.checkSavedLines(lagging, 2, "new")
		},
	} {
		t.Run(strings.Fields(remedy)[0], func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cl := newCluster(t, 5)
				cl.waitOnline(0, 1, 2, 3, 4)
				cl.waitVoters(0, 5)
				cl.write(0, "shared")
				cl.checkLines([]string{"shared"}, lagging)
				cl.net.Close(lagging)
				cl.write(0, "last")
				cl.checkLines([]string{"shared", "last"}, removed)
				peer := cl.net.Node(removed).ID()
				cl.net.Close(removed)
				cl.net.WaitUntil("the removal", func() error { return cl.groups[0].RemoveMember(t.Context(), peer) })
				// Without a quorum, node 0 reports the removal, but cannot admit the member again.
				cl.net.Kill(1)
				cl.net.Kill(2)
				cl.restart(removed)
				cl.net.WaitFor("the member to learn of its removal", func() bool {
					s := cl.groups[removed].Status()
					return len(s.Bonds) > 0 && s.History == ""
				})
				cl.net.Kill(0)
				cl.recoverStore(lagging)
				cl.write(lagging, "new")

				for _, restarts := range []bool{false, true} {
					if restarts {
						cl.net.Kill(removed)
						cl.restart(removed)
					}
					time.Sleep(20 * time.Second)
					if s := cl.groups[removed].Status(); s.History != "" || !strings.Contains(s.Reason, remedy) {
						t.Fatalf("the removed member (restarted: %v): %s", restarts, s)
					}
				}
				cl.net.Close(removed)
				follow(t, cl)
			})
		})
	}
}
