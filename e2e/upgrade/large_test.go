//go:build linux

package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

// largeValuesMark is wire.LargeValues. A member of v0.15 asks the leader to add it to the types of a collection, and
// waits for it, before it submits the first large value. Later releases do not ask.
const largeValuesMark = "values_above_1MiB"

// TestFirstLargeValue writes the first values of 4 MiB during a roll-out, and kills all servers. The previous release
// then opens all stores, so no server can fetch a lost value from the current release.
func TestFirstLargeValue(t *testing.T) {
	for _, tc := range []struct{ leader, writer release }{
		{previousRelease, currentRelease}, {currentRelease, previousRelease}, {currentRelease, currentRelease},
	} {
		t.Run(fmt.Sprintf("leader %s, writer %s", tc.leader, tc.writer), func(t *testing.T) {
			needPrograms(t, previousRelease)
			c := emptyCluster(t, "-compact", "-large")
			for i := range 3 {
				c.servers = append(c.servers, c.start(previousRelease, fmt.Sprint("server", i), true, fmt.Sprint("-follow=", i > 0)))
			}
			leader, writer := c.servers[0], c.servers[1]
			restart := func(n *node, r release) {
				n.stop()
				n.start(r)
				c.awaitLeader(leader)
			}
			c.awaitLeader(leader)
			restart(writer, tc.writer)
			restart(leader, tc.leader)

			ask[any](writer, "put-large a")
			if roles := ask[[]string](leader, "large-roles"); !allLeader(roles) {
				t.Fatalf("the leadership has moved during the first write: %s has the roles %v", leader.name, roles)
			}

			// The first values move into snapshots. The leader then orders no more, so the next values stay in the
			// logs.
			ask[any](writer, "fill-logs")
			for _, n := range c.servers {
				n.retry("compacted")
			}
			c.compareStates()
			leader.args = append(leader.args, "-compact=false")
			restart(leader, tc.leader)
			ask[any](writer, "put-large b")
			c.expectLargeKeys("a", "b")

			for _, n := range c.servers {
				n.Kill()
			}
			for _, n := range c.servers {
				n.expectStoredLargeValues(tc.writer == previousRelease)
			}
			for _, n := range c.servers {
				n.start(previousRelease)
			}
			c.awaitLeader(leader)
			c.expectLargeKeys("a", "b")
			ask[any](writer, "put-large c")
			c.expectLargeKeys("a", "b", "c")
			c.compareStates()
		})
	}
}

func allLeader(roles []string) bool {
	return slices.Equal(roles, slices.Repeat([]string{groups.Leader.String()}, 3))
}

// awaitLeader waits until the three collections with large values are ready on all servers, and n leads them.
func (c *cluster) awaitLeader(n *node) {
	c.t.Helper()
	for _, server := range c.servers {
		server.retry("large-roles")
	}
	c.await(func() error {
		line := n.Ask("large-roles")
		if roles, ok := parseResult[[]string](line); !ok || !allLeader(roles) {
			return fmt.Errorf("%s does not lead all collections: %s", n.name, line)
		}
		return nil
	})
}

// expectLargeKeys checks that each server has the intact value, item and result of each key, and no others.
func (c *cluster) expectLargeKeys(want ...string) {
	c.t.Helper()
	for _, n := range c.servers {
		keys := ask[map[string][]string](n, "large-keys")
		for _, kind := range []string{"values", "items", "results"} {
			if !slices.Equal(keys[kind], want) {
				c.t.Fatalf("%s has the %s %v, want %v", n.name, kind, keys[kind], want)
			}
		}
	}
}

// expectStoredLargeValues checks that a stopped node needs both a snapshot and a large log entry for each of the three
// collections, and whether they have the mark. It reads a copy, because opening a store changes its files.
func (n *node) expectStoredLargeValues(marked bool) {
	t := n.c.t
	t.Helper()
	dir := filepath.Join(t.TempDir(), "store")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(n.c.dir, n.name))); err != nil {
		t.Fatal(err)
	}
	store, err := pebble.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	stored, err := groups.InspectStore(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	stored = slices.DeleteFunc(stored, func(g groups.StoredGroup) bool {
		return !slices.Contains([]string{"map large values", "log large items", "queue jobs"}, g.Name)
	})
	if len(stored) != 3 {
		t.Fatalf("%s has %d of the three collections", n.name, len(stored))
	}
	want := logContents{FirstInSnapshot: true, SecondOnlyInLog: true, Marked: marked}
	for _, g := range stored {
		if got, err := inspectLog(store, g); err != nil || got != want {
			t.Errorf("%s: the %s has %+v (error: %v), want %+v", n.name, g.Name, got, err, want)
		}
	}
}

type logContents struct{ FirstInSnapshot, SecondOnlyInLog, Marked bool }

// inspectLog finds the two large values and the mark in the log and the snapshots of a group.
func inspectLog(store logstore.Store, g groups.StoredGroup) (found logContents, err error) {
	log, err := store.Open(g.Group, func(uint64, error) {})
	if err != nil {
		return found, err
	}
	defer log.Close()
	first, err1 := log.FirstIndex()
	entries, err2 := log.Entries(first, g.Last+1, math.MaxUint64)
	snapshots, err3 := log.Images().List()
	if err := errors.Join(err1, err2, err3); err != nil {
		return found, err
	}
	var large [][]byte
	for _, e := range entries {
		found.Marked = found.Marked || bytes.Contains(e.GetData(), []byte(largeValuesMark))
		if len(e.GetData()) > 1<<20 {
			large = append(large, e.GetData())
		}
	}
	if len(large) != 1 {
		return found, fmt.Errorf("the log has %d large entries", len(large))
	}
	sample := large[0][1<<20:][:64] // random letters of the second value
	found.SecondOnlyInLog = true
	for _, name := range snapshots {
		image, err := log.Images().Open(name)
		if err != nil {
			return found, err
		}
		found.Marked = found.Marked || bytes.Contains(image.Meta(), []byte(largeValuesMark))
		state, err := io.ReadAll(io.NewSectionReader(image, 0, image.Size()))
		if err := errors.Join(err, image.Close()); err != nil {
			return found, err
		}
		found.FirstInSnapshot = found.FirstInSnapshot || len(state) > 1<<20
		found.SecondOnlyInLog = found.SecondOnlyInLog && !bytes.Contains(state, sample)
	}
	return found, nil
}
