package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// The command advances the time of a group that has started from an old backup, but only with --yes.
func TestAdvanceTime(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	newCounter := func() *snapshotCounter { return new(snapshotCounter) }
	var backup bytes.Buffer
	synctest.Test(t, func(t *testing.T) { // in the year 2000
		g, err := groups.Join(testnet.Simulated(t, 1).Node(0), groups.RandomKey(), newCounter)
		check(t, err)
		_, err = g.Execute(t.Context(), 1)
		check(t, err)
		_, err = g.Backup(t.Context(), &backup)
		check(t, err)
	})

	const network = "advance-time"
	net, err := mosaik.New(t.Context(), network, mosaik.WithReach(mosaik.Host), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	defer net.Close()
	g, err := groups.Join(net, groups.RandomKey(), newCounter, groups.WithName("stock"),
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}),
		groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		})))
	check(t, err)
	_, err = g.Execute(t.Context(), 1)
	check(t, err)

	for _, step := range []struct {
		flag, output string
		behind       bool
	}{
		{"--yes=false", "behind this node's clock", true},
		{"--yes", "advanced the time of stock", false},
		{"--yes", "no group's time is behind", false},
	} {
		text, err := run(t, "advance-time", network, "--reach", "host", step.flag)
		check(t, err)
		mustContain(t, text, step.output)
		if behind := time.Since(g.Time()); behind > time.Minute != step.behind {
			t.Errorf("after %s, the time is %v behind", step.flag, behind)
		}
	}
}
