package groups_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

func withRegistry(t *testing.T) mosaik.Option {
	dir := filepath.Join(t.TempDir(), "registry")
	return func(c *node.Config) error {
		c.Registry, c.Discovery.RegistryDir = true, dir
		return nil
	}
}

// bootNumbered starts n hosts with a store and a number of members, and lets them connect.
func (l lan) bootNumbered(n, members int) {
	for host := range n {
		l.boot(host, peersOf(0), mosaik.WithMembers(members), mosaik.WithStorage(newFakeDisk()))
	}
	time.Sleep(10 * time.Second)
}

// joinFirst makes the first n hosts join the group.
func (l lan) joinFirst(n int, opts ...groups.Option) (members []*counterGroup) {
	for host := range n {
		members = append(members, l.join(l.Node(host), opts...))
	}
	return members
}

// wantDelay checks that the members start one history, but only after the default delay.
func (l lan) wantDelay(members ...*counterGroup) {
	l.t.Helper()
	time.Sleep(2900 * time.Millisecond)
	for i, g := range members {
		if s := g.Status(); s.History != "" {
			l.t.Errorf("member %d has not waited: %v", i, s)
		}
	}
	l.wantOneHistory(10*time.Second, members...)
}

func TestCompleteGroupSkipsBootstrapDelay(t *testing.T) {
	for name, hosts := range map[string]int{"alone in the network": 3, "beside other nodes": 6} {
		t.Run(name, func(t *testing.T) {
			onLAN(t, func(l lan) {
				l.bootNumbered(hosts, 3)
				l.wantOneHistory(500*time.Millisecond, l.joinFirst(3)...)
			})
		})
	}
	t.Run("one member on one host", func(t *testing.T) {
		onLAN(t, func(l lan) {
			l.wantOneHistory(50*time.Millisecond, l.join(l.Add(mosaik.WithMembers(1), withRegistry(t))))
		})
	})
}

func TestBootstrapDelayRemains(t *testing.T) {
	for name, test := range map[string]func(l lan){
		"without a number":                    func(l lan) { l.wantDelay(l.join(l.Add(withRegistry(l.t)))) },
		"for one member without the registry": func(l lan) { l.wantDelay(l.join(l.Add(mosaik.WithMembers(1)))) },
		"for one member beyond one host": func(l lan) {
			l.wantDelay(l.join(l.boot(0, mosaik.WithMembers(1), withRegistry(l.t))))
		},
		"in memory beyond one host": func(l lan) {
			for host := range 3 {
				l.boot(host, peersOf(0), mosaik.WithMembers(3))
			}
			time.Sleep(10 * time.Second)
			l.wantDelay(l.joinFirst(3)...)
		},
		"while an expected member is missing": func(l lan) {
			l.bootNumbered(3, 3)
			l.wantDelay(l.joinFirst(2)...)
		},
		"while another node is unreachable": func(l lan) {
			l.bootNumbered(4, 3)
			l.Isolate(3)
			l.wantDelay(l.joinFirst(3)...)
		},
		"while another node has the name with another key": func(l lan) {
			l.bootNumbered(4, 3)
			join(l.t, l.Node(3), groups.RandomKey())
			time.Sleep(time.Second)
			l.wantDelay(l.joinFirst(3)...)
		},
		"if it is longer than the default": func(l lan) {
			l.bootNumbered(3, 3)
			l.wantDelay(l.joinFirst(3, groups.WithConsensus(groups.Consensus{BootstrapDelay: 4 * time.Second}))...)
		},
	} {
		t.Run(name, func(t *testing.T) { onLAN(t, test) })
	}
}

// Each half has the expected number of members, and the announcements of the other half are still in transit.
func TestSurplusMembersSkipNoDelay(t *testing.T) {
	onLAN(t, func(l lan) {
		l.bootNumbered(6, 3)
		for near := range 3 {
			for far := 3; far < 6; far++ {
				l.SetLink(near, far, testnet.Link{Delay: 200 * time.Millisecond})
			}
		}
		l.wantDelay(l.joinFirst(6)...)
	})
}
