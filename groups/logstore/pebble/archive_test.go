package pebble_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// archive is a state machine with parts. It concatenates its commands, and turns them into a part whenever they have
// reached partSize bytes. It keeps the latest parts, and an empty command deletes all parts.
type archive struct {
	signature      string
	partSize, keep int
	archiveState
}

// archiveState is the state of an archive. The keys of its parts are in [first, next).
type archiveState struct {
	parts       *groups.Parts
	first, next uint64
	tail        []byte
}

type archiveGroup = groups.Group[[]byte, struct{}, archiveState]

func archives(partSize, keep int) func() *archive {
	return func() *archive { return &archive{signature: "archive v1", partSize: partSize, keep: keep} }
}

func (a *archive) Signature() id.ID            { return id.Of(a.signature) }
func (a *archive) UseParts(p *groups.Parts)    { a.parts = p }
func (a *archive) Query(struct{}) archiveState { return a.archiveState }

func (a *archive) Apply(_ groups.ApplyContext, data []byte) archiveState {
	if a.tail == nil {
		a.tail = make([]byte, 0, a.partSize)
	}
	a.tail = append(a.tail, data...)
	if len(a.tail) >= a.partSize {
		a.parts.Put(a.next, a.tail)
		a.next, a.tail = a.next+1, nil
	}
	for ; a.first < a.next && (len(data) == 0 || a.next-a.first > uint64(a.keep)); a.first++ {
		a.parts.Delete(a.first)
	}
	return archiveState{}
}

func (a *archive) Snapshot() (groups.View, error) {
	head := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, a.first), a.next)
	return groups.BytesView(append(head, a.tail...)), nil
}

func (a *archive) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err == nil {
		a.first, a.next, a.tail = binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16:]
	}
	return err
}

// read returns the content of a part. It waits for the repair of a damaged part.
func (s archiveState) read(ctx context.Context, key uint64) ([]byte, error) {
	part, err := s.parts.Open(key)
	if err != nil {
		return nil, err
	}
	defer part.Close()
	b := make([]byte, part.Size())
	for {
		if _, err = part.ReadAt(b, 0); !errors.Is(err, groups.ErrPartDamaged) {
			return b, err
		}
		if failed := part.Wait(ctx); failed != nil {
			return nil, errors.Join(err, failed)
		}
	}
}

// The sizes in most tests. A part has two blocks on disk, and a snapshot is taken after about two parts.
const (
	testCommandSize = 24 << 10
	testPartSize    = 3 * testCommandSize
	keepAll         = 1 << 30
)

var smallLog = groups.WithRetention(groups.Retention{Keep: 1, MaxBytes: 4 * testPartSize, Chunk: 32 << 10})

// archiveCluster is a set of nodes with an archive group. Each node has a store in the directory "store" of its own
// file system in memory, or no store if that is nil.
type archiveCluster struct {
	t          *testing.T
	ctx        context.Context
	net        *testnet.Net
	key        groups.Key
	newArchive func() *archive
	opts       []groups.Option
	fs         []vfs.FS
	stores     []logstore.Store
	groups     []*archiveGroup
	registries []*prometheus.Registry
	random     *rand.ChaCha8
	written    []byte // all commands that were acknowledged
}

// newArchiveCluster returns a cluster without nodes, whose group expects the given number of members.
func newArchiveCluster(t *testing.T, net *testnet.Net, expect, keep int) *archiveCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	cl := &archiveCluster{
		t: t, ctx: ctx, net: net, key: groups.RandomKey(), newArchive: archives(testPartSize, keep), random: rand.NewChaCha8([32]byte{}),
		opts: []groups.Option{fastBootstrap, groups.ExpectMembers(expect), smallLog},
	}
	t.Cleanup(func() {
		cancel()
		for _, i := range net.Up() {
			cl.stop(i)
		}
	})
	return cl
}

// startArchive starts a cluster of n durable voters.
func startArchive(t *testing.T, n, keep int) *archiveCluster {
	t.Helper()
	cl := newArchiveCluster(t, vtime.Net(t, 0), n, keep)
	for range n {
		cl.add(vfs.NewCrashableMem())
	}
	cl.waitVoters(n)
	return cl
}

// add starts a node that joins the group, and returns its number.
func (cl *archiveCluster) add(fs vfs.FS, opts ...groups.Option) int {
	cl.t.Helper()
	cl.registries = append(cl.registries, prometheus.NewRegistry())
	cl.net.Add(mosaik.WithMetrics(cl.registries[len(cl.fs)]))
	cl.fs, cl.stores, cl.groups = append(cl.fs, fs), append(cl.stores, nil), append(cl.groups, nil)
	cl.join(len(cl.fs)-1, opts...)
	return len(cl.fs) - 1
}

func (cl *archiveCluster) join(i int, opts ...groups.Option) {
	cl.t.Helper()
	opts = append(slices.Clone(cl.opts), opts...)
	if cl.fs[i] != nil {
		cl.stores[i] = open(cl.t, "store", pebble.WithFS(cl.fs[i]), pebble.WithMemTable(1<<20))
		opts = append(opts, groups.WithStorage(cl.stores[i]))
	}
	cl.net.DiscoverAll(cl.ctx)
	cl.groups[i] = joinArchive(cl.t, cl.net.Node(i), cl.key, cl.newArchive, opts...)
}

func joinArchive(t testing.TB, net *mosaik.Network, key groups.Key, newArchive func() *archive, opts ...groups.Option) *archiveGroup {
	t.Helper()
	g, err := groups.Join(net, key, newArchive, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// stop kills a node and closes its store.
func (cl *archiveCluster) stop(i int) {
	cl.net.Kill(i)
	if cl.stores[i] != nil {
		cl.stores[i].Close()
	}
}

func (cl *archiveCluster) restart(i int) {
	cl.t.Helper()
	cl.net.Restart(i)
	cl.join(i)
}

func (cl *archiveCluster) waitVoters(n int) {
	cl.t.Helper()
	for _, i := range cl.net.Up() {
		cl.net.WaitUntil(fmt.Sprintf("%d voters", n), func() error {
			if st := cl.groups[i].Status(); !st.Online || st.Voters != n {
				return errors.New(st.String())
			}
			return nil
		})
	}
}

// tryWrite executes one command on node i.
func (cl *archiveCluster) tryWrite(i int) error {
	data := make([]byte, testCommandSize)
	cl.random.Read(data)
	_, err := cl.groups[i].Execute(cl.ctx, data)
	if err == nil {
		cl.written = append(cl.written, data...)
	}
	return err
}

// write executes the commands for the given number of parts on node i.
func (cl *archiveCluster) write(i, parts int) {
	cl.t.Helper()
	for range parts * testPartSize / testCommandSize {
		if err := cl.tryWrite(i); err != nil {
			cl.t.Fatalf("%v\n%s", err, cl.groups[i].Status())
		}
	}
}

// waitCompacted waits until the logs of the nodes are within their limit, so that the older parts are only in files.
func (cl *archiveCluster) waitCompacted(nodes ...int) {
	cl.t.Helper()
	for _, i := range nodes {
		cl.net.WaitUntil("a compacted log", func() error {
			if st := cl.groups[i].Status(); !st.LogCut || st.LogEntries > 20 || int(st.Committed) < len(cl.written)/testCommandSize {
				return fmt.Errorf("node %d has %d entries in its log: %s", i, st.LogEntries, st)
			}
			return nil
		})
	}
}

func (cl *archiveCluster) state(i int) archiveState {
	cl.t.Helper()
	res, err := cl.groups[i].Query(cl.ctx, struct{}{}, groups.Strong)
	if err != nil {
		cl.t.Fatalf("node %d: %v\n%s", i, err, cl.groups[i].Status())
	}
	return res.Value
}

// check checks that each of the nodes has exactly the acknowledged commands that were not deleted.
func (cl *archiveCluster) check(nodes ...int) {
	cl.t.Helper()
	for _, i := range nodes {
		s := cl.state(i)
		var got []byte
		for key := s.first; key < s.next; key++ {
			b, err := s.read(cl.ctx, key)
			if err != nil {
				cl.t.Fatalf("node %d, part %d: %v", i, key, err)
			}
			got = append(got, b...)
		}
		got = append(got, s.tail...)
		if !bytes.Equal(got, cl.written[s.first*testPartSize:]) {
			cl.t.Fatalf("node %d has %d wrong bytes in parts %d to %d; %d bytes were written", i, len(got), s.first, s.next, len(cl.written))
		}
	}
}

// partFiles returns the sorted paths of the parts in the store of node i.
func (cl *archiveCluster) partFiles(i int) (paths []string) {
	dir := "store/parts/" + cl.groups[i].ID().String()
	names, _ := cl.fs[i].List(dir)
	for _, name := range names {
		paths = append(paths, dir+"/"+name)
	}
	slices.Sort(paths)
	return paths
}

// waitFiles waits until the store of node i has between least and most parts.
func (cl *archiveCluster) waitFiles(i, least, most int) {
	cl.t.Helper()
	cl.net.WaitUntil("the files of the parts", func() error {
		files := cl.partFiles(i)
		writing := slices.ContainsFunc(files, func(path string) bool { return strings.HasSuffix(path, ".new") })
		if len(files) < least || len(files) > most || writing {
			return fmt.Errorf("node %d has the files %v, want %d to %d parts", i, files, least, most)
		}
		return nil
	})
}

// metric returns the value of a gauge or counter of the group on node i.
func (cl *archiveCluster) metric(i int, name string) (sum float64) {
	cl.t.Helper()
	families, err := cl.registries[i].Gather()
	if err != nil {
		cl.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "mosaik_groups_"+name {
			for _, m := range f.Metric {
				sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return sum
}

// simulated runs a test in virtual time, on a network without nodes.
func simulated(t *testing.T, test func(*testing.T, *testnet.Sim)) {
	synctest.Test(t, func(t *testing.T) { test(t, testnet.Simulated(t, 0)) })
}
