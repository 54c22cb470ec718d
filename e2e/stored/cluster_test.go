package stored

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	nodeconfig "github.com/mosaik-go/mosaik/internal/node"
)

// today is the virtual date of the tests. It lies after the writes in the archives, and before their deadlines.
var today = time.Date(2040, time.January, 1, 0, 0, 0, 0, time.UTC)

// A cluster runs nodes on the directories of an archive, on a simulated network.
type cluster struct {
	t       *testing.T
	dir     string
	network string
	fabric  *simnet.Fabric
	nodes   []*node
}

// A node is a running node of a cluster.
type node struct {
	*mosaik.Network
	t     *testing.T
	ctx   context.Context
	dir   string
	store logstore.Store
}

// withCluster unpacks an archive and runs test in virtual time. No node is running yet.
func withCluster(t *testing.T, archive string, test func(*cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(today))
		c := &cluster{t: t, dir: t.TempDir(), network: "what was released", fabric: simnet.New(simnet.Options{})}
		defer c.stop()
		try(t, archive, func() {
			unpack(archive, c.dir)
			test(c)
		})
	})
}

func unpack(archive, dir string) {
	f := must(os.Open(filepath.Join("testdata", archive+".tar.gz")))
	defer f.Close()
	files := tar.NewReader(must(gzip.NewReader(f)))
	for h, err := files.Next(); !errors.Is(err, io.EOF); h, err = files.Next() {
		check(err)
		if path := filepath.Join(dir, h.Name); h.Typeflag == tar.TypeDir {
			check(os.MkdirAll(path, 0o700))
		} else {
			out := must(os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600))
			_, err := io.Copy(out, files)
			check(errors.Join(err, out.Close()))
		}
	}
}

// nodeDir returns the directory of the node with an index.
func (c *cluster) nodeDir(i int) string { return filepath.Join(c.dir, fmt.Sprint(i)) }

func (c *cluster) openStore(i int) logstore.Store {
	return must(pebble.Open(filepath.Join(c.nodeDir(i), "store"), pebble.WithReserve(0)))
}

// start starts the next node of the archive. The test fails if the node logs an error, as it does for a snapshot that differs from
// the agreed one.
func (c *cluster) start() *node {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Minute)
	c.t.Cleanup(cancel)
	n := &node{t: c.t, ctx: ctx, dir: c.nodeDir(len(c.nodes)), store: c.openStore(len(c.nodes))}
	opts := []mosaik.Option{
		mosaik.WithKeyFile(filepath.Join(n.dir, "node.key")), mosaik.WithStorage(n.store), mosaik.WithName("box"), mosaik.WithoutRegistry(),
		mosaik.WithLogger(slog.New(slog.NewTextHandler(errorWriter{c.t}, &slog.HandlerOptions{Level: slog.LevelError}))),
		func(config *nodeconfig.Config) error {
			config.NewHost, config.OpenNetwork = c.fabric.NewHost, true
			return nil
		},
	}
	for _, peer := range c.nodes {
		opts = append(opts, mosaik.WithBootstrap(peer.Addr()))
	}
	var err error
	if n.Network, err = mosaik.New(ctx, c.network, opts...); err != nil {
		check(errors.Join(err, n.store.Close()))
	}
	c.nodes = append(c.nodes, n)
	return n
}

// stop closes all nodes. It first lets them finish background work, such as a snapshot.
func (c *cluster) stop() {
	time.Sleep(5 * time.Second)
	for _, n := range c.nodes {
		if err := errors.Join(n.Close(), n.store.Close()); err != nil {
			c.t.Error(err)
		}
	}
	c.nodes = nil
}

// note returns a value that the writer of the archive has kept outside of the store, such as a lease token.
func (n *node) note(name string) string {
	return string(must(os.ReadFile(filepath.Join(n.dir, "notes", name))))
}

// await waits until cond returns true.
func (n *node) await(what string, cond func() bool) {
	for !cond() {
		if n.ctx.Err() != nil {
			check(fmt.Errorf("timed out waiting until %s", what))
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// runUntil calls run, and cancels it once cond returns true.
func (n *node) runUntil(what string, cond func() bool, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	n.await(what, func() bool { return len(result) > 0 || cond() })
	cancel()
	check(<-result)
}

// errorWriter reports each write as a test failure.
type errorWriter struct{ t *testing.T }

func (w errorWriter) Write(line []byte) (int, error) {
	w.t.Errorf("a node logged: %s", line)
	return len(line), nil
}
