//go:build linux

package faultrun

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

func backupFile(dir string, group int) string {
	return filepath.Join(dir, fmt.Sprint(group, ".backup"))
}

// writeFile creates a file and fills it by calling write.
func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// restoreAll suspends the clients, backs up all collections, and wipes every disk. It then restores the backups on at
// least a quorum of the nodes and restarts all nodes. No data may be lost, and the mirrors must resume.
func restoreAll(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	defer fi.load.suspend()()
	dir, err := os.MkdirTemp(fi.c.dir, "backup")
	if err != nil {
		return err
	}
	nodes := rng.Perm(len(fi.c.nodes))
	r, err := fi.c.nodes[nodes[0]].process().send(ctx, request{Kind: "backup", Path: dir, Timeout: testTimeout})
	switch {
	case ctx.Err() != nil:
		return errSkipped // the run has finished
	case err != nil:
		return err
	}
	if r.Err != "" {
		return errors.New(r.Err)
	}
	for _, n := range fi.c.nodes {
		n.kill()
		if err := os.RemoveAll(fi.c.store(n.index)); err != nil {
			return err
		}
	}
	with := len(nodes)/2 + 1 + rng.IntN(len(nodes)/2+1)
	fi.c.logf("nodes %v get the backups", nodes[:with])
	for _, i := range nodes[:with] {
		if err := fi.c.restore(i, dir); err != nil {
			return err
		}
	}
	var errs []error
	for _, i := range nodes {
		fi.sleep(ctx, randDuration(rng, 0, time.Second))
		errs = append(errs, fi.c.nodes[i].start())
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return fi.c.awaitHealthy(context.WithoutCancel(ctx), testTimeout)
}

// restore loads the backups of all groups into the empty store of node i.
func (c *cluster) restore(i int, dir string) error {
	store, err := pebble.Open(c.store(i))
	if err != nil {
		return err
	}
	defer store.Close()
	for k := range c.names {
		f, err := os.Open(backupFile(dir, k))
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := bridge.Groups.Restore(context.Background(), store, id.ID{}, bufio.NewReader(f)); err != nil {
			return fmt.Errorf("restore the %s on node %d: %w", c.names[k], i, err)
		}
	}
	return nil
}
