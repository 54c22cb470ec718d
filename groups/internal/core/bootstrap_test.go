package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// An unjoined member joins a history if a peer has one. Otherwise it bootstraps a history after the bootstrap delay,
// provided that enough members are connected and none outranks it.
func TestBootstrapTiming(t *testing.T) {
	t.Parallel()
	const delay = 3 * time.Second // as in testConfig
	never := time.Duration(-1)
	others := func(b *joiner, n int) {
		for i := range n {
			b.peers[id.PeerID{byte(i + 2)}] = &peer{up: true, hello: &wire.Hello{Preference: uint8(Reluctant)}}
		}
	}
	for name, x := range map[string]struct {
		change func(b *joiner)
		join   bool
		at     time.Duration // earliest time at which it bootstraps
	}{
		"alone":       {func(*joiner) {}, false, delay},
		"reluctant":   {func(b *joiner) { b.cfg.Preference = Reluctant }, false, delay * reluctantFactor},
		"an observer": {func(b *joiner) { b.cfg.Preference = Observer }, false, never},
		"sees a history": {func(b *joiner) {
			b.peers[id.PeerID{2}] = &peer{up: true, hello: &wire.Hello{HistoryID: wire.HistoryID{7}}}
		}, true, never},
		"sees an ended history": {func(b *joiner) {
			b.endedHistories = []wire.Gone{{From: wire.HistoryID{7}, Into: wire.HistoryID{8}}}
			b.peers[id.PeerID{2}] = &peer{up: true, hello: &wire.Hello{HistoryID: wire.HistoryID{7}}}
		}, false, delay},
		"a peer has sent no hello":  {func(b *joiner) { b.peers[id.PeerID{2}] = &peer{up: true, upSince: time.Second} }, false, delay + time.Second},
		"a listed peer is away":     {func(b *joiner) { b.listed = []id.PeerID{{2}} }, false, 2 * delay},
		"removed, listed peer away": {func(b *joiner) { b.listed, b.removed = []id.PeerID{{2}}, true }, false, never},
		"the others are reluctant":  {func(b *joiner) { others(b, 3) }, false, delay},
		"another member outranks it": {func(b *joiner) {
			others(b, 1)
			b.cfg.Preference = Reluctant
			b.peers[id.PeerID{2}].hello.Preference = 0
		}, false, delay*reluctantFactor + rankDelay},
		"expects 3, sees 1":        {func(b *joiner) { b.initialPolicy.Expect = 3; others(b, 0) }, false, never},
		"expects 3, sees 2":        {func(b *joiner) { b.initialPolicy.Expect = 3; others(b, 1) }, false, 2 * delay},
		"expects 3, sees 3":        {func(b *joiner) { b.initialPolicy.Expect = 3; others(b, 2) }, false, delay},
		"a peer expects 5, sees 2": {func(b *joiner) { others(b, 1); b.peers[id.PeerID{2}].hello.Expect = 5 }, false, never},
		"a peer is rejected":       {func(b *joiner) { b.survey.Obstacles = []Obstacle{{Kind: bootstrap.RejectedPeer}} }, false, never},
		"rejected peer, but BootstrapAlone": {func(b *joiner) {
			b.survey.Obstacles, b.cfg.BootstrapAlone = []Obstacle{{Kind: bootstrap.RejectedPeer}}, true
		}, false, delay},
	} {
		b := &newBareReplica().joiner
		b.initialPolicy = Policy{Expect: 1}
		x.change(b)
		bootstrapAt := never
		for b.now = 0; b.now < 30*time.Second && bootstrapAt == never; b.now += 500 * time.Millisecond {
			switch b.next() {
			case stepBootstrap:
				bootstrapAt = b.now
			case stepJoin:
				if !x.join {
					t.Errorf("%s: joins", name)
				}
			default:
				if x.join {
					t.Errorf("%s: does not join", name)
				}
			}
		}
		if bootstrapAt != x.at {
			t.Errorf("%s: bootstraps at %v, want %v", name, bootstrapAt, x.at)
		}
	}
}

// A node with many groups ticks an unjoined member rarely, so the delays of all ranks can expire before the first ballot.
func TestOverdueMembersDoNotCompeteWithBallot(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		c := newCluster()
		for _, name := range []string{"a", "b", "c"} {
			c.start(name, func(cfg *Config) { cfg.Expect = 3 })
		}
		c.bondAll()
		c.settle()
		c.now += time.Minute
		proposer, others := c.nodes[0], c.nodes[1:]
		proposer.eng.Tick(c.now)
		proposer.flush()
		for _, n := range others {
			for n.eng.bootstrapper.ballot.Promised.Round == 0 && c.deliver() {
			}
			n.eng.Tick(c.now)
			n.flush()
			if n.eng.bootstrapper.campaign != nil {
				t.Fatalf("%s has started a competing ballot", n.name)
			}
		}
		members := 3
		if crashes {
			c.crash(proposer, false)
			members = 2
		}
		if !c.runUntil(time.Second, func() bool { return c.converged(members) }) {
			t.Fatalf("no group of %d: %+v", members, others[0].status)
		}
	}
}
