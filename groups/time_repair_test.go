package groups_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

const oneYear = 365 * 24 * time.Hour

// backupAt returns a backup with one command, which was executed at an offset from the start of a synctest bubble.
func backupAt(t *testing.T, offset time.Duration) groups.Source {
	var data bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(offset)
		g := joinTimeRecorder(t, testnet.Simulated(t, 1).Node(0), groups.RandomKey())
		executeTimed(t, g)
		if _, err := g.Backup(t.Context(), &data); err != nil {
			t.Fatal(err)
		}
	})
	return groups.BackupFrom(func(context.Context) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data.Bytes())), nil })
}

func wantNoteCodes(t *testing.T, net *testnet.Sim, want ...status.Code) {
	t.Helper()
	for i, node := range net.Nodes() {
		if g := node.Status().Groups[0]; !slices.Equal(g.NoteCodes, want) {
			t.Errorf("node %d has the notes %q, want %v", i, g.Notes, want)
		}
	}
}

// A time that is far behind is reported, and jumps only on request.
func TestAdvanceTime(t *testing.T) {
	t.Parallel()
	backup := backupAt(t, 0)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(oneYear)
		net, key := testnet.Simulated(t, 3), groups.RandomKey()
		net.DiscoverAll(t.Context())
		var gs []*timeGroup
		for _, node := range net.Nodes() {
			gs = append(gs, joinTimeRecorder(t, node, key, groups.StartFrom(backup), groups.ExpectMembers(3)))
		}
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
			if at := executeTimed(t, g); at.Sub(start) > time.Minute {
				t.Errorf("a command is at %v, after a backup at %v", at, start)
			}
		}
		wantNoteCodes(t, net, status.CodeTimeBehind)

		follower := gs[slices.IndexFunc(gs, func(g *timeGroup) bool { return !g.IsLeader() })]
		for range 2 { // the second call has nothing to do
			if err := follower.AdvanceTime(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, g := range gs {
			wantTimeNear(t, "command", executeTimed(t, g), time.Now())
		}
		wantNoteCodes(t, net)
	})
}

// A time that is ahead is reported and cannot be set back, but a new group can start from the state without it.
func TestStartWithoutTime(t *testing.T) {
	t.Parallel()
	backup := backupAt(t, oneYear)
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		g := joinTimeRecorder(t, net.Node(0), groups.RandomKey(), groups.StartFrom(backup))
		executeTimed(t, g)
		wantNoteCodes(t, net, status.CodeTimeAhead)
		if err := g.AdvanceTime(t.Context()); !errors.Is(err, groups.ErrNotApplied) || !strings.Contains(err.Error(), "ahead") {
			t.Errorf("AdvanceTime: %v", err)
		}
		g.Close()

		g = joinTimeRecorder(t, net.Node(0), groups.RandomKey(), groups.StartFrom(backup.WithoutTime()))
		wantTimeNear(t, "command", executeTimed(t, g), time.Now())
		wantNoteCodes(t, net)
		times := must(t, time.Minute, "query", func(ctx context.Context) (groups.Result[[]time.Time], error) {
			return g.Query(ctx, struct{}{}, groups.Strong)
		})
		equal(t, "commands", len(times.Value), 2)
	})
}

// Configure rejects BootstrapAlone like every option that is not a shared setting.
func TestConfigureRejectsBootstrapAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := joinTimeRecorder(t, testnet.Simulated(t, 1).Node(0), groups.RandomKey())
		err := g.Configure(t.Context(), groups.MergeSurface(), groups.BootstrapAlone())
		if !errors.Is(err, groups.ErrNotApplied) || !strings.Contains(err.Error(), "BootstrapAlone") {
			t.Errorf("Configure: %v", err)
		}
	})
}
