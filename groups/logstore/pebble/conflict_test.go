package pebble_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// conflictLines counts the log lines that report a conflict.
type conflictLines struct{ atomic.Int32 }

func (c *conflictLines) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("history conflict")) {
		c.Add(1)
	}
	return len(line), nil
}

func conflictsMetric(t *testing.T, reg *prometheus.Registry) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "mosaik_groups_history_conflicts" {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	return -1
}

// Two installations that meet keep their own data and report the conflict, until an operator merges them, even with a merge policy.
func TestInstallationsStayApart(t *testing.T) {
	tier.Need(t, tier.CI, "it runs four nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := &cluster{t: t, net: vtime.Net(t, 0), key: groups.RandomKey(), groups: make([]*journalGroup, 4)}
		cl.opts = []groups.Option{fastBootstrap, groups.ExpectMembers(2), groups.MergeRepropose()}
		reg, logged := prometheus.NewRegistry(), new(conflictLines)
		for i := range 4 {
			s := open(t, t.TempDir())
			opts := []mosaik.Option{mosaik.WithStorage(s)}
			if i == 0 {
				opts = append(opts, mosaik.WithMetrics(reg), mosaik.WithLogger(slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelError}))))
			}
			cl.net.Add(opts...)
			t.Cleanup(func() {
				cl.net.Close(i)
				s.Close()
			})
			cl.join(i)
		}
		cl.connect(0, 1)
		cl.connect(2, 3)
		cl.waitOnline(0, 1, 2, 3)
		cl.write(0, "production")
		cl.write(2, "staging")
		histories := []string{cl.groups[0].Status().History, cl.groups[2].Status().History}

		cl.connect(0, 2)
		for i, g := range cl.groups {
			cl.net.WaitFor("the conflict in the status", func() bool {
				s := g.Status()
				return slices.Equal(s.Conflicts, []string{histories[1-i/2]}) && strings.Contains(s.Note, "history conflict") && len(s.Bonds) == 3
			})
		}
		cl.net.WaitFor("the conflict in log and metrics", func() bool { return logged.Load() > 0 && conflictsMetric(t, reg) == 1 })
		cl.write(1, "more")
		cl.checkLines([]string{"production", "more"}, 0, 1)
		cl.checkLines([]string{"staging"}, 2, 3)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := cl.groups[3].Merge(ctx, histories[1]); !errors.Is(err, groups.ErrNotApplied) || !strings.Contains(err.Error(), histories[0]) {
			t.Errorf("a merge with its own history: %v", err)
		}
		if err := cl.groups[3].Merge(ctx, histories[0], groups.KeepHistory(histories[0])); err != nil {
			t.Fatal(err)
		}
		cl.net.WaitFor("one history", func() bool {
			return !slices.ContainsFunc(cl.groups, func(g *journalGroup) bool { return len(g.Members()) != 4 }) && conflictsMetric(t, reg) == 0
		})
		res, err := cl.groups[0].Query(ctx, struct{}{}, groups.Strong)
		slices.Sort(res.Value)
		if err != nil || !slices.Equal(res.Value, []string{"more", "production", "staging"}) {
			t.Errorf("after the merge: %q, %v", res.Value, err)
		}
	})
}
