package fleettest

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

var defaultsSeeds = flag.Uint64("defaults.seeds", tier.Pick[uint64](1, 6, 200), "the number of seeds of TestOrchestratorWithDefaults")

// chain is a state machine that returns the next height for each command.
type chain struct{ version, height int }

func newChain(version int) func() *chain { return func() *chain { return &chain{version: version} } }

func (c *chain) Signature() id.ID                        { return id.Of(fmt.Sprint("chain ", c.version)) }
func (c *chain) Apply(groups.ApplyContext, struct{}) int { c.height++; return c.height }
func (c *chain) Query(struct{}) int                      { return c.height }

func (c *chain) Snapshot() (groups.View, error) {
	return groups.BytesView(fmt.Append(nil, c.height)), nil
}

func (c *chain) Restore(r io.Reader) error {
	time.Sleep(time.Second) // Several members then prepare the bootstrap of a new signature at once.
	_, err := fmt.Fscan(r, &c.height)
	return err
}

// service is an orchestrator of Go programs with the default options. Node 0 is their seed, and has no groups.
type service struct {
	*testing.T
	net      *testnet.Sim
	rng      *rand.Rand
	version  int
	programs []*program
	writers  sync.WaitGroup
	shifts   shifts // of the election

	mu        sync.Mutex
	heights   map[int]bool     // acknowledged by the chain
	keys      []string         // acknowledged by the map
	histories map[id.ID]string // by group
}

// program is a member of a chain, a map and an election. A passive program is an observer and a reader.
type program struct {
	index   int
	passive bool
	chain   *groups.Group[struct{}, struct{}, int]
	vote    *electionGroup
	blocks  interface {
		Has(string) bool
		Status() collections.Status
	}
	cancel context.CancelFunc
}

func (p *program) ready() bool {
	return p.chain.Status().Ready && p.blocks.Status().Group.Ready && p.vote.Status().Ready
}

// start starts programs at once, and waits until they are ready.
func (s *service) start(passive ...bool) {
	for _, passive := range passive {
		s.programs = append(s.programs, s.launch(passive))
		time.Sleep(time.Duration(s.rng.IntN(100)) * time.Millisecond) // The ticks of the nodes must not coincide.
	}
	for _, p := range s.programs[len(s.programs)-len(passive):] {
		s.net.WaitFor(fmt.Sprint("the readiness of node ", p.index), p.ready)
	}
}

func (s *service) launch(passive bool) *program {
	ctx, cancel := context.WithCancel(s.Context())
	p := &program{index: s.net.Len(), passive: passive, cancel: cancel}
	node := s.net.Add(mosaik.WithBootstrap(s.net.Node(0).Addr()))
	var opts []groups.Option
	if passive {
		opts = append(opts, groups.WithPreference(groups.Observer))
	}
	p.vote = must(groups.JoinElection(node, groups.OpenKey("election"), opts...))(s.T)
	if !passive {
		s.writers.Go(func() { _ = p.vote.Lead(s.Context(), s.shifts.work(p.index, time.Second)) })
	}
	if s.version > 0 {
		opts = append(opts, groups.StartFrom(groups.Predecessor(newChain(s.version-1))))
	}
	p.chain = must(groups.Join(node, groups.OpenKey("chain"), newChain(s.version), opts...))(s.T)
	if passive {
		p.blocks = must(collections.NewMapReader[string, any](node, "blocks"))(s.T)
		return p
	}
	blocks := must(collections.NewMap[string, any](node, "blocks"))(s.T)
	p.blocks = blocks
	s.writers.Go(func() {
		for backoff.Sleep(ctx, 700*time.Millisecond) {
			if r, err := p.chain.Execute(ctx, struct{}{}); err == nil {
				_, err = blocks.Put(ctx, fmt.Sprint(r.Value), true)
				s.record(r.Value, err == nil, p.chain.Status(), blocks.Status().Group)
			}
		}
	})
	return p
}

// record checks that no height is acknowledged twice, and that each group has one history.
func (s *service) record(height int, stored bool, statuses ...groups.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heights[height] {
		s.Errorf("height %d was acknowledged twice", height)
	}
	s.heights[height] = true
	if stored {
		s.keys = append(s.keys, fmt.Sprint(height))
	}
	for _, g := range statuses {
		if first := s.histories[g.Group]; first == "" {
			s.histories[g.Group] = g.History
		} else if g.Online && g.History != first {
			s.Errorf("%s has the histories %s and %s", g.Name, first, g.History)
		}
	}
}

// end ends programs at once.
func (s *service) end(how func(index int), programs ...*program) {
	var all sync.WaitGroup
	for _, p := range programs {
		p.cancel()
		all.Go(func() { how(p.index) })
	}
	all.Wait()
	s.programs = slices.DeleteFunc(slices.Clone(s.programs), func(p *program) bool { return slices.Contains(programs, p) })
}

// act performs one random step. It leaves at least three programs that may vote.
func (s *service) act() {
	s.rng.Shuffle(len(s.programs), func(i, j int) { s.programs[i], s.programs[j] = s.programs[j], s.programs[i] })
	active := slices.DeleteFunc(slices.Clone(s.programs), func(p *program) bool { return p.passive })
	fail := []func(int){s.net.Kill, s.net.PowerOff}[s.rng.IntN(2)]
	crash := func(index int) {
		s.shifts.crash(index)
		fail(index)
	}
	switch p := s.programs[0]; s.rng.IntN(8) {
	case 0, 1:
		s.end(crash, p)
		s.start(p.passive)
	case 2:
		s.end(s.net.Close, p)
		s.start(p.passive)
	case 3:
		s.end(crash, active[0])
		s.end(s.net.Close, active[1])
		s.start(false, false)
	case 4:
		s.start(p.passive)
		s.end(s.net.Close, p)
	case 5:
		s.start(false, s.rng.IntN(2) == 0)
	case 6:
		s.end(s.net.Close, active[3:]...)
	default:
		s.version++
		how := []func(int){crash, s.net.Close}[s.rng.IntN(2)]
		for _, p := range s.programs {
			s.end(how, p)
			s.start(p.passive)
			how = s.net.Close
		}
		for _, p := range s.programs {
			s.net.WaitFor("the new group", func() bool { return p.chain.Status().Online && p.ready() })
		}
	}
}

// Programs in memory, with new identities and without ExpectMembers, keep their quorum, one history and all acknowledged writes
// through crashes, rollouts and scaling, if the orchestrator waits for readiness. Exactly one of them runs the function of Lead.
func TestOrchestratorWithDefaults(t *testing.T) {
	t.Parallel()
	for seed := range *defaultsSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &service{
					T: t, net: testnet.Simulated(t, 1, testnet.Seed(seed+1), testnet.Patience(time.Minute)), rng: rand.New(rand.NewPCG(seed, 0)),
					heights: make(map[int]bool), histories: make(map[id.ID]string),
				}
				t.Cleanup(s.writers.Wait)
				s.start(false, false, false)
				for range 6 {
					s.act()
					s.net.WaitFor("a function of Lead", func() bool { return len(s.shifts.working()) == 1 })
					if overlap, _ := s.shifts.measure(time.Time{}); overlap > 0 {
						t.Fatalf("two functions of Lead have run for %v", overlap)
					}
				}
				time.Sleep(2 * time.Second)
				for _, p := range s.programs {
					p.cancel()
					_ = p.vote.Close()
				}
				s.writers.Wait()
				for _, p := range s.programs {
					height := must(p.chain.Query(t.Context(), struct{}{}, groups.Strong))(t).Value
					if height < len(s.heights) || len(s.keys) == 0 {
						t.Errorf("node %d has the height %d after %d commands and %d keys", p.index, height, len(s.heights), len(s.keys))
					}
					s.net.WaitFor("all keys", func() bool { return !slices.ContainsFunc(s.keys, func(k string) bool { return !p.blocks.Has(k) }) })
				}
			})
		})
	}
}

// Members that lose one of them just before the bootstrap start without it. If it was only cut off, it starts no second history.
func TestMemberVanishesBeforeBootstrap(t *testing.T) {
	t.Parallel()
	for lost := range 3 {
		synctest.Test(t, func(t *testing.T) {
			net := testnet.Simulated(t, 3, testnet.Seed(1), testnet.Patience(10*time.Second))
			net.DiscoverAll(t.Context())
			var chains []*groups.Group[struct{}, struct{}, int]
			for _, node := range net.Nodes() {
				chains = append(chains, must(groups.Join(node, groups.OpenKey("chain"), newChain(0)))(t))
			}
			time.Sleep(2 * time.Second)
			net.Reset(lost, (lost+1)%3)
			net.Reset(lost, (lost+2)%3)
			net.Isolate(lost)
			net.WaitFor("the bootstrap", func() bool { return chains[(lost+1)%3].Status().Voters == 2 })
			time.Sleep(20 * time.Second)
			if s := chains[lost].Status(); s.Online {
				t.Errorf("the isolated member has bootstrapped too: %s", s)
			}
		})
	}
}
