package groups_test

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
)

// fakeDisk is an in-memory store that acts as a durable store: its content outlives the node that uses it.
type fakeDisk struct {
	logstore.Store
	mu    sync.Mutex
	logs  map[id.ID]logstore.Log
	peers map[id.ID][]byte
}

type fakeDiskLog struct{ logstore.Log }

func (fakeDiskLog) Close() error { return nil }

func newFakeDisk() *fakeDisk {
	return &fakeDisk{Store: logstore.Memory(), logs: make(map[id.ID]logstore.Log), peers: make(map[id.ID][]byte)}
}

func (*fakeDisk) Durable() bool { return true }

func (d *fakeDisk) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs[group] == nil {
		l, err := d.Store.Open(group, notify)
		if err != nil {
			return nil, err
		}
		d.logs[group] = fakeDiskLog{l}
	}
	return d.logs[group], nil
}

func (d *fakeDisk) LoadPeers(network id.ID) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.peers[network], nil
}

func (d *fakeDisk) SavePeers(network id.ID, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.peers[network] = slices.Clone(data)
	return nil
}

// staticNode is a node with a fixed list of bootstrap peers.
type staticNode struct {
	t      *testing.T
	fabric *simnet.Fabric
	name   string
	listen string
	store  logstore.Store
	known  []mosaik.PeerAddr
	net    *mosaik.Network
	group  *counterGroup
}

// start starts the node and joins a group of three.
func (sn *staticNode) start(key groups.Key) {
	sn.t.Helper()
	net, err := mosaik.New(sn.t.Context(), "seek", mosaik.WithSeed(sn.name), mosaik.WithListen(sn.listen),
		mosaik.WithBootstrap(sn.known...), mosaik.WithStorage(sn.store), mosaik.WithoutRegistry(),
		func(n *node.Config) error {
			n.NewHost = sn.fabric.NewHost
			return nil
		})
	if err != nil {
		sn.t.Fatal(err)
	}
	sn.t.Cleanup(func() { net.Close() })
	sn.net, sn.group = net, join(sn.t, net, key, groups.ExpectMembers(3))
}

// Of three durable voters, the second and third know only the address of the first. The first is killed and the second
// is restarted. The remaining two are a quorum and must find each other. If the second keeps its address, the third
// redials it because it is a voter. Otherwise the second dials the third at the address that it stored.
func TestVotersReconnectWithoutBootstrapPeer(t *testing.T) {
	t.Parallel()
	for name, moves := range map[string]bool{"same address": false, "new address": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				fabric := simnet.New(simnet.Options{Seed: 1})
				key := groups.RandomKey()
				var all []*staticNode
				var members []*counterGroup
				for i := range 3 {
					c := &staticNode{t: t, fabric: fabric, name: strconv.Itoa(i), listen: "/memory/" + strconv.Itoa(101+i), store: newFakeDisk()}
					if !moves {
						c.store = struct{ logstore.Store }{c.store} // hides the methods that store peer addresses
					}
					if i > 0 {
						c.known = []mosaik.PeerAddr{all[0].net.Addr()}
					}
					c.start(key)
					all, members = append(all, c), append(members, c.group)
				}
				for _, g := range members {
					within(t, time.Minute, "online", g.When().Online)
				}
				waitForMembership(t, members)
				execute(t, members[0], 7)

				node.Of(all[0].net).Kill()
				if err := all[1].net.Close(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Minute) // longer than PurgeAfter
				if moves {
					all[1].listen = "/memory/200"
				}
				all[1].start(key)
				for _, c := range all[1:] {
					within(t, time.Minute, "online again", c.group.When().Online)
				}
				equal(t, "sum", execute(t, all[1].group, 1).Value, 8)
			})
		})
	}
}
