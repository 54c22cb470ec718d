package core

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// bootstrapsDespite gives a lone member the obstacles for two minutes. It reports whether the member bootstraps a group
// during that time and, if not, how long it takes once the obstacles are gone.
func bootstrapsDespite(t *testing.T, list []Obstacle, set func(*Config)) (during bool, after time.Duration) {
	t.Helper()
	c := newCluster()
	n := c.start("a", set)
	for range 20 {
		n.eng.SetObstacles(c.now, Survey{Obstacles: list})
		n.flush()
		c.advance(6 * time.Second)
	}
	if n.status.Role != RoleUnjoined {
		return true, 0
	}
	end := c.now
	n.eng.SetObstacles(c.now, Survey{})
	c.runUntil(time.Minute, func() bool { return n.status.Role != RoleUnjoined })
	return false, c.now - end
}

func TestObstaclesBlockBootstrap(t *testing.T) {
	t.Parallel()
	rejected, silent, listed := Obstacle{Text: "rejected", Kind: bootstrap.RejectedPeer}, Obstacle{Text: "silent"}, Obstacle{Text: "listed", Kind: bootstrap.SilentMember}
	alone := func(c *Config) { c.BootstrapAlone = true }
	for _, x := range []struct {
		name   string
		list   []Obstacle
		set    func(*Config)
		during bool          // bootstraps despite the obstacles
		after  time.Duration // minimum delay after the obstacles are gone
	}{
		{"nothing", nil, nil, true, 0},
		{"rejected", []Obstacle{rejected}, nil, false, 3 * time.Second},
		{"silent", []Obstacle{silent}, nil, false, 3 * time.Second},
		{"listed", []Obstacle{listed}, nil, false, 0},
		{"BootstrapAlone", []Obstacle{rejected, silent, listed}, alone, true, 0},
	} {
		during, after := bootstrapsDespite(t, x.list, x.set)
		if during != x.during || after < x.after || after > x.after+time.Second {
			t.Errorf("%s: bootstrapped despite obstacles: %v, want %v; delay afterward: %v, want %v", x.name, during, x.during, after, x.after)
		}
	}
}

// A quorum of the expected members can bootstrap despite a silent peer, but not despite a rejected peer, which may
// already have a group.
func TestQuorumOverridesOnlySilentObstacles(t *testing.T) {
	t.Parallel()
	for _, o := range []Obstacle{{Text: "the peer"}, {Text: "the peer", Kind: bootstrap.RejectedPeer}} {
		c := newCluster()
		three := func(cfg *Config) { cfg.Expect = 3 }
		a, b := c.start("a", three), c.start("b", three)
		c.bond(a, b)
		a.eng.SetObstacles(c.now, Survey{Obstacles: []Obstacle{o}})
		c.advance(time.Minute)
		if online := a.status.Online && b.status.Online; online == o.Kind.Rejected() {
			t.Errorf("%+v: online: %v", o, online)
		}
		if o.Kind.Rejected() && (!a.status.BootstrapBlocked || !strings.Contains(a.status.Reason, "the peer") || !strings.Contains(b.status.Reason, "the status of the other members")) {
			t.Errorf("%+v: a's reason is %q, b's reason is %q", o, a.status.Reason, b.status.Reason)
		}
	}
}

// A proposer that disconnects blocks the bootstrap only if it has data or knows of data.
func TestVanishedProposer(t *testing.T) {
	t.Parallel()
	for name, hello := range map[string]*wire.Hello{
		"nothing":         {},
		"a history":       {HistoryID: wire.HistoryID{7}},
		"a known history": {Condition: wire.KnowsHistory},
		"a backup":        {Condition: wire.HasBackup, Backup: &wire.Backup{}},
	} {
		j, proposer := &newBareReplica().joiner, id.PeerID{2}
		j.initialPolicy, j.cfg.Preference = Policy{Expect: 1}, Reluctant
		j.peers[proposer] = &peer{up: true, hello: hello}
		j.recordVanished(proposer, hello)
		delete(j.peers, proposer)
		j.survey.Obstacles = []Obstacle{{Kind: bootstrap.SilentMember, Peer: proposer}}
		if got, want := j.bootstrapBlocked(), name != "nothing"; got != want {
			t.Errorf("the proposer has %s: blocked: %v, want %v", name, got, want)
		}
	}
}

// A member that knows of a history advises giving it up only after its members have had the time to connect, and never while a
// connected peer has the group.
func TestKnownHistoryAdvice(t *testing.T) {
	t.Parallel()
	c := newCluster()
	n := c.start("a", func(cfg *Config) { cfg.Exists = true })
	want := func(when string, givesUp bool) {
		t.Helper()
		if got := strings.Contains(n.status.Reason, "give up the data"); got != givesUp {
			t.Errorf("%s: the reason is %q", when, n.status.Reason)
		}
	}
	c.advance(time.Second)
	want("at first", false)
	n.eng.SetObstacles(c.now, Survey{Obstacles: []Obstacle{{Kind: bootstrap.Holder}}})
	c.advance(time.Minute)
	want("beside a peer with the group", false)
	n.eng.SetObstacles(c.now, Survey{})
	c.advance(time.Second)
	want("without it", true)
}

// A member whose obstacle clears just after a Prepare votes in that ballot.
func TestPrepareWaitsForObstacle(t *testing.T) {
	t.Parallel()
	c := newCluster()
	two := func(cfg *Config) { cfg.Expect = 2 }
	proposer := c.start("a", two)
	voter := c.start("b", func(cfg *Config) { two(cfg); cfg.Preference = Reluctant })
	c.bond(proposer, voter)
	voter.eng.SetObstacles(c.now, Survey{Obstacles: []Obstacle{{Kind: bootstrap.Discovery}}})
	c.advance(100 * time.Millisecond)
	proposer.eng.SkipDelay(c.now)
	c.advance(200 * time.Millisecond)
	if proposer.status.Role != RoleUnjoined {
		t.Fatal("the member has voted despite its obstacle")
	}
	voter.eng.SetObstacles(c.now, Survey{})
	c.advance(300 * time.Millisecond)
	if proposer.status.Role == RoleUnjoined {
		t.Error("the ballot has not succeeded")
	}
}
