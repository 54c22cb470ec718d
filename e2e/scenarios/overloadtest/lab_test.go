package overloadtest

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const ms = time.Millisecond

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// lab is a simulated network with adjustable round trips and sync latencies.
type lab struct {
	*simnet.Fabric
	ctx     context.Context
	servers []*mosaik.Network
	disks   []*slowdisk.Store
	running []*mosaik.Network
	link    simnet.Link // set by the latest move
	tasks   sync.WaitGroup
}

func simulate(t *testing.T, name string, f func(*testing.T, *lab)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			l := &lab{ctx: ctx, Fabric: simnet.New(simnet.Options{Seed: tier.Seed(), Link: simnet.Link{Delay: ms, Jitter: ms / 2}})}
			defer func() {
				cancel()
				for len(l.running) > 0 {
					l.kill(l.running[0])
				}
				l.tasks.Wait()
				time.Sleep(time.Minute)
			}()
			f(t, l)
		})
	})
}

// add starts a node with a new identity, whose seeds are the servers.
func (l *lab) add(opts ...mosaik.Option) *mosaik.Network {
	all := []mosaik.Option{mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry(), mosaik.WithLogger(slog.New(slog.DiscardHandler)),
		func(c *node.Config) error { c.NewHost = l.NewHost; return nil }}
	for _, s := range l.servers {
		all = append(all, mosaik.WithBootstrap(s.Addr()))
	}
	n := must(mosaik.New(l.ctx, "overload", append(all, opts...)...))
	l.running = append(l.running, n)
	return n
}

func (l *lab) kill(n *mosaik.Network) {
	l.running = slices.DeleteFunc(l.running, func(o *mosaik.Network) bool { return o == n })
	node.Of(n).Kill()
}

// move sets the round trip between a node and all others.
func (l *lab) move(n *mosaik.Network, rtt time.Duration) {
	l.link = simnet.Link{Delay: max(rtt/2, ms), Jitter: ms / 2}
	for _, o := range l.running {
		l.SetLink(n.ID(), o.ID(), l.link)
		l.SetLink(o.ID(), n.ID(), l.link)
	}
}

func (l *lab) setSync(d time.Duration) {
	for _, disk := range l.disks {
		disk.SetLatency(max(d, ms))
	}
}

// every calls f until the test ends, with a random pause that is d on average.
func (l *lab) every(d time.Duration, f func()) {
	l.tasks.Go(func() {
		for l.ctx.Err() == nil {
			f()
			time.Sleep(d/2 + rand.N(d))
		}
	})
}

// serve opens a collection on three servers with disks, which it starts if necessary.
func serve[H interface{ Status() collections.Status }](l *lab, name string, open func(*mosaik.Network, string, ...collections.Option) (H, error), opts ...collections.Option) (all []H) {
	for len(l.servers) < 3 {
		l.servers = append(l.servers, l.add())
	}
	for i, n := range l.servers {
		if i == len(l.disks) {
			l.disks = append(l.disks, slowdisk.New())
		}
		all = append(all, must(open(n, name, append([]collections.Option{collections.ExpectMembers(3), collections.WithStorage(l.disks[i])}, opts...)...)))
	}
	for _, h := range all {
		for !h.Status().Online || h.Status().Group.Voters < 3 {
			time.Sleep(100 * ms)
		}
	}
	return all
}

// timed returns how long f takes, with a limit.
func (l *lab) timed(limit time.Duration, f func(context.Context) error) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(l.ctx, limit)
	defer cancel()
	start := time.Now()
	err := f(ctx)
	return time.Since(start).Round(10 * ms), err
}
