package fleettest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

// fleet is a simulated network of pods that expect three members. The name "shop" resolves to the listed pods.
type fleet struct {
	*testing.T
	fabric *simnet.Fabric
	pods   []*pod
	stale  []string // addresses behind the name at which no pod runs
}

// pod is a storage node with a volume.
type pod struct {
	f      *fleet
	addr   string
	volume string
	seeds  []string
	flags  []string // the maps that it opens at the start
	access []collections.Option
	disk   *diskFaults // nil if the disk has no faults

	net     *mosaik.Network // nil while it is stopped
	store   logstore.Store
	meta    *metastore.Store
	keeper  *metastore.Keeper
	flagged []jsoncollection.Handle
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func simulate(t *testing.T, test func(*fleet)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{T: t, fabric: simnet.New(simnet.Options{Seed: 1, Link: simnet.Link{Delay: time.Millisecond}})}
		defer func() { stop(f.pods...) }()
		test(f)
	})
}

// add returns n stopped pods with empty volumes.
func (f *fleet) add(n int) []*pod {
	for range n {
		f.pods = append(f.pods, &pod{f: f, addr: fmt.Sprint("/memory/", len(f.pods)+1), volume: f.TempDir(), seeds: []string{"shop"}, flags: []string{"stock"}})
	}
	return slices.Clone(f.pods[len(f.pods)-n:])
}

// cluster returns three running pods whose map "stock" has the key "old".
func (f *fleet) cluster() []*pod {
	pods := f.add(3)
	f.start(pods...)
	f.ready(pods...)
	pods[0].put("stock", "old")
	f.wait("three voters", func() bool { return pods[0].group("stock").Voters == 3 })
	return pods
}

// start lists the pods behind the name and starts them.
func (f *fleet) start(pods ...*pod) {
	f.updateName(pods...)
	for _, p := range pods {
		p.start()
	}
}

func (f *fleet) updateName(starting ...*pod) {
	addrs := slices.Clone(f.stale)
	for _, p := range f.pods {
		if slices.Contains(p.seeds, "shop") && (p.net != nil || slices.Contains(starting, p)) {
			addrs = append(addrs, p.addr)
		}
	}
	f.fabric.SetName("shop", addrs...)
}

// key returns the key of the pod, which is lost with its volume.
func (p *pod) key() ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(p.volume))
	return ed25519.NewKeyFromSeed(seed[:])
}

func (p *pod) id() mosaik.PeerID { return mosaik.PeerID(p.key().Public().(ed25519.PublicKey)) }

func (p *pod) start() {
	t := p.f.T
	p.store = must(pebble.Open(filepath.Join(p.volume, "store"), pebble.WithReserve(0)))(t)
	if p.disk != nil {
		p.store = &faultyStore{p.store.(fullStore), p.disk}
	}
	p.net = must(mosaik.New(t.Context(), "shop", mosaik.WithoutRegistry(), mosaik.WithStorage(p.store), mosaik.WithTags(metastore.NodeTag),
		mosaik.WithMembers(3), mosaik.WithLogger(slog.New(slog.DiscardHandler)), func(c *node.Config) error {
			c.NewHost, c.Key = p.f.fabric.NewHost, p.key()
			c.Listen, c.Peers = []string{p.addr}, p.seeds
			c.OpenNetwork = true // the name "shop" resolves to simulated hosts
			return nil
		}))(t)
	p.meta = must(metastore.Open(p.net, metastore.Options{Voter: true, Members: 3, Access: p.access}))(t)
	p.keeper = must(metastore.NewKeeper(p.meta, metastore.KeeperConfig{EpochFile: filepath.Join(p.volume, "epochs")}))(t)
	p.flagged = nil
	for _, name := range p.flags {
		opts := append([]collections.Option{collections.Voter(), collections.ExpectMembers(3)}, p.access...)
		p.flagged = append(p.flagged, must(jsoncollection.KindOf("map").Replica(p.net, name, opts...))(t))
	}
	ctx, cancel := context.WithCancel(t.Context())
	p.cancel = cancel
	p.running.Go(func() {
		if err := p.keeper.Run(ctx); err != nil {
			t.Errorf("%s: %v", p.addr, err)
		}
	})
}

// addProgram starts a node without groups that has the name as its seed.
func (f *fleet) addProgram(addr string) *mosaik.Network {
	net := must(mosaik.New(f.Context(), "shop", mosaik.WithoutRegistry(), mosaik.WithLogger(slog.New(slog.DiscardHandler)), func(c *node.Config) error {
		c.NewHost, c.Listen = f.fabric.NewHost, []string{addr}
		c.Peers, c.OpenNetwork = []string{"shop"}, true
		return nil
	}))(f.T)
	f.Cleanup(node.Of(net).Kill)
	return net
}

// stop kills the pods.
func stop(pods ...*pod) {
	for _, p := range pods {
		if p.net == nil {
			continue
		}
		if p.disk != nil {
			p.disk.heal()
		}
		p.cancel()
		p.running.Wait()
		node.Of(p.net).Kill()
		p.net = nil
		must(0, p.store.Close())(p.f.T)
		p.f.updateName()
	}
}

// wipe kills the pods and gives them empty volumes.
func wipe(pods ...*pod) {
	stop(pods...)
	for _, p := range pods {
		p.volume = p.f.TempDir()
	}
}

// eachStored calls do for each group in the store of a stopped pod.
func (p *pod) eachStored(do func(logstore.Store, groups.StoredGroup) error) {
	t := p.f.T
	store := must(pebble.Open(filepath.Join(p.volume, "store"), pebble.WithReserve(0)))(t)
	defer store.Close()
	for _, g := range must(groups.InspectStore(t.Context(), store))(t) {
		must(0, do(store, g))(t)
	}
}

func (p *pod) recover() {
	p.eachStored(func(s logstore.Store, g groups.StoredGroup) error { return groups.RecoverStore(p.f.Context(), s, g) })
}

func (p *pod) restore(archive []byte) {
	t := p.f.T
	store := must(pebble.Open(filepath.Join(p.volume, "store"), pebble.WithReserve(0)))(t)
	defer store.Close()
	must(groups.RestoreAll(t.Context(), store, must(backup.NewReader(bytes.NewReader(archive)))(t), groups.RestoreOptions{}))(t)
}

// deleteStored deletes the groups whose names have the given suffix from the store of a stopped pod.
func (p *pod) deleteStored(suffix string) {
	p.eachStored(func(s logstore.Store, g groups.StoredGroup) error {
		if !strings.HasSuffix(g.Name, suffix) {
			return nil
		}
		return groups.DeleteStored(p.f.Context(), s, g.Group)
	})
}

func (p *pod) whyNotReady() error { return p.keeper.NodeReady(p.flagged) }

// group returns the status of a map, or the zero value.
func (p *pod) group(name string) status.Group {
	for _, g := range p.net.Status().Groups {
		if g.Name == "map "+name {
			return g
		}
	}
	return status.Group{}
}

func (p *pod) use(name string, do func(*collections.Map[string, any])) {
	p.f.Helper()
	p.f.wait("map "+name, func() bool { return p.group(name).Online })
	m := must(collections.NewMap[string, any](p.net, name, p.access...))(p.f.T)
	defer m.Close()
	must(0, m.Strong(p.f.Context()))(p.f.T)
	do(m)
}

func (p *pod) put(name, key string) {
	p.use(name, func(m *collections.Map[string, any]) { must(m.Put(p.f.Context(), key, true))(p.f.T) })
}

func (p *pod) has(name, key string) (found bool) {
	p.use(name, func(m *collections.Map[string, any]) { found = m.Has(key) })
	return found
}

// merge merges the pod's history of a map with the conflicting one, and keeps the history of the pod winner.
func (p *pod) merge(name string, winner *pod) error {
	h := must(jsoncollection.KindOf("map").Replica(p.net, name, collections.Voter()))(p.f.T)
	defer h.Close()
	return h.(interface {
		Merge(context.Context, string, ...groups.MergeOption) error
	}).Merge(p.f.Context(), p.group(name).Conflicts[0], groups.KeepHistory(winner.group(name).History))
}

func (p *pod) create(name string) {
	must(p.meta.Create(p.f.Context(), metastore.Key{Kind: "map", Name: name}, metastore.Config{}))(p.f.T)
}

// serves checks that the pods become ready, and whether their map has the key "old".
func (f *fleet) serves(name string, hasOld bool, pods ...*pod) {
	f.Helper()
	f.ready(pods...)
	for _, p := range pods {
		p.use(name, func(m *collections.Map[string, any]) {
			if m.Has("old") != hasOld {
				f.Errorf("%s: map %s has %d entries", p.addr, name, m.Len())
			}
		})
	}
}

func (f *fleet) ready(pods ...*pod) {
	f.Helper()
	f.wait("readiness", func() bool { return !slices.ContainsFunc(pods, func(p *pod) bool { return p.whyNotReady() != nil }) })
}

// wait fails the test unless cond becomes true within 90 s.
func (f *fleet) wait(what string, cond func() bool) {
	f.Helper()
	for deadline := time.Now().Add(90 * time.Second); !cond(); time.Sleep(100 * time.Millisecond) {
		if time.Now().Before(deadline) {
			continue
		}
		for _, p := range f.pods {
			if p.net != nil {
				f.Logf("%s: %v", p.addr, p.whyNotReady())
			}
		}
		f.Fatalf("timed out waiting for %s", what)
	}
}

// waitFor waits until a map is offline with a code on all given pods.
func (f *fleet) waitFor(code status.Code, name string, pods ...*pod) {
	f.Helper()
	f.wait(string(code), func() bool {
		return !slices.ContainsFunc(pods, func(p *pod) bool { return p.group(name).Code != code })
	})
}

// stayOut checks that the pods are not ready and enter no history of a map for a while.
func (f *fleet) stayOut(d time.Duration, name string, pods ...*pod) {
	f.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		for _, p := range pods {
			if g := p.group(name); g.History != "" || p.whyNotReady() == nil {
				f.Fatalf("%s has history %q of %s; ready: %v", p.addr, g.History, name, p.whyNotReady() == nil)
			}
		}
	}
}

func (f *fleet) partition(sides ...[]*pod) {
	var ids [][]mosaik.PeerID
	for _, side := range sides {
		var peers []mosaik.PeerID
		for _, p := range side {
			peers = append(peers, p.id())
		}
		ids = append(ids, peers)
	}
	f.fabric.Partition(ids...)
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
