//go:build linux

package faultrun

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	runFor   = flag.Duration("faultrun.for", 0, "how long each mix of faults lasts; zero: 6 s in the default tier, else 30 s")
	runMix   = flag.String("faultrun.mix", "", "only the mixes whose names begin with this; empty: the first, or all in the long tier")
	runPause = flag.Duration("faultrun.pause", 15*time.Second, "longest time in which a group may acknowledge no command while a majority is well and connected")
	runFault = flag.String("faultrun.fault", "", "only the faults whose names begin with this")
	runSeed  = flag.Uint64("faultrun.seed", 0, "of what happens; zero: a random one")
)

// mix is a kind of run.
type mix struct {
	name     string
	nodes    int
	durable  bool
	settings settings
	rest     time.Duration // longest pause between faults
	one      bool          // fault of processes at a time, so that a majority is well as long as the network is
	faults   []*fault
}

var (
	netFaults = []*fault{
		{name: "split", network: true, do: split(true)},
		{name: "split, one way", network: true, do: split(false)},
		{name: "partial split", network: true, do: partial},
		{name: "wire unplugged", network: true, do: unplug},
	}
	killFaults = []*fault{
		{name: "SIGKILL", do: killOne},
		{name: "SIGKILL of many", do: killMany},
		{name: "SIGKILL of all", do: killAll},
	}
	volatileKills = []*fault{
		{name: "SIGKILL", whole: true, do: killMinority},
		{name: "restart", whole: true, do: restart},
	}
	haltFault    = &fault{name: "SIGSTOP", do: halt}
	churnFault   = &fault{name: "leadership moved about", do: churn}
	clockFault   = &fault{name: "clock stepped", do: step}
	restartFault = &fault{name: "restart", do: restart}
	diskFaults   = []*fault{
		{name: "disk full", wrapped: true, do: diskFull},
		{name: "torn tail", do: tornTail},
		{name: "cut tail", alone: true, do: damaged(cut)},
		{name: "flipped byte", alone: true, do: damaged(flip)},
	}
	syncFaults = []*fault{
		{name: "disk hangs", do: badSyncs(true)},
		{name: "disk slow", do: badSyncs(false)},
	}
	longSplitFault = &fault{name: "split, longer than PurgeAfter", network: true, do: longSplit}
	slowLinkFault  = &fault{name: "slow links", network: true, do: slowLinks}
	machineFaults  = []*fault{
		{name: "started with a wrong clock", do: wrongClock},
		{name: "machine replaced", wrapped: true, whole: true, do: replace},
		{name: "machine cloned", wrapped: true, alone: true, do: clone},
		{name: "old copy of the store", alone: true, do: oldCopy},
	}
)

var restoreFault = &fault{name: "restored from backups", alone: true, do: restoreAll}

func join(lists ...[]*fault) []*fault { return slices.Concat(lists...) }

var mixes = []mix{
	{
		name: "durable-5", nodes: 5, durable: true, rest: 3 * time.Second,
		settings: settings{Expect: 5, Images: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second},
		faults:   join(netFaults, killFaults, diskFaults, []*fault{haltFault, churnFault, clockFault, restartFault}),
	},
	{
		name: "volatile-5", nodes: 5, rest: 2 * time.Second,
		settings: settings{Expect: 5, Images: true, Patience: 4 * time.Second},
		faults:   join(netFaults[2:3], volatileKills, volatileKills, []*fault{churnFault, haltFault}),
	},
	{
		name: "available-3", nodes: 3, rest: 4 * time.Second,
		settings: settings{Expect: 3, Available: 3 * time.Second, Surface: true, Patience: 4 * time.Second},
		faults:   join(netFaults, netFaults, []*fault{haltFault}),
	},
	{
		name: "collections-5", nodes: 5, durable: true, rest: 3 * time.Second,
		settings: settings{Expect: 5, Images: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Collections: true},
		faults:   join(netFaults, killFaults, []*fault{haltFault, haltFault, restartFault}),
	},
	{
		name: "service-5", nodes: 5, durable: true, rest: 3 * time.Second,
		settings: settings{Expect: 5, Images: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Collections: true, Chains: true},
		faults:   join(netFaults, killFaults, []*fault{haltFault, restartFault, restoreFault}),
	},
	{
		name: "collections-volatile-5", nodes: 5, rest: 2 * time.Second,
		settings: settings{Expect: 5, Images: true, Patience: 4 * time.Second, Collections: true},
		faults:   join(netFaults[2:3], volatileKills, []*fault{haltFault, haltFault, clockFault}),
	},
	{
		name: "available-durable-5", nodes: 5, durable: true, rest: 4 * time.Second,
		settings: settings{Expect: 5, Available: 3 * time.Second, Patience: 4 * time.Second},
		faults:   join(netFaults, netFaults, killFaults, []*fault{haltFault, restartFault}),
	},
	{
		name: "durable-3", nodes: 3, durable: true, rest: 3 * time.Second,
		settings: settings{Expect: 3, Patience: 4 * time.Second},
		faults:   join(killFaults, diskFaults, []*fault{restartFault, haltFault}),
	},
	{
		name: "volatile-3", nodes: 3, rest: 3 * time.Second,
		settings: settings{Expect: 3, Patience: 4 * time.Second},
		faults:   join(netFaults, []*fault{churnFault, clockFault, haltFault}),
	},
	{
		name: "leases-5", nodes: 5, durable: true, rest: 2 * time.Second,
		settings: settings{Expect: 5, Leases: 100 * time.Millisecond, Images: true, Patience: 4 * time.Second},
		faults:   join(netFaults, killFaults, []*fault{churnFault, churnFault, haltFault, restartFault, clockFault}),
	},
	{
		name: "fleet-5", nodes: 5, durable: true, rest: 3 * time.Second,
		settings: settings{Expect: 5, Images: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, PurgeAfter: 20 * time.Second},
		faults:   join(syncFaults, machineFaults, killFaults[:2], []*fault{longSplitFault, slowLinkFault, restartFault}),
	},
	{
		name: "fleet-3", nodes: 3, durable: true, one: true, rest: 3 * time.Second,
		settings: settings{Expect: 3, Images: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, PurgeAfter: 20 * time.Second},
		faults:   join(syncFaults, machineFaults, []*fault{longSplitFault, slowLinkFault}),
	},
}

// TestMixes runs each mix of faults under load.
func TestMixes(t *testing.T) {
	if !netlab.Private() && tier.Current() > tier.Default { // The default tier falls back to loopback.
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	length, chosen := cmp.Or(*runFor, tier.Pick(6*time.Second, 30*time.Second, 30*time.Second)), mixes[:tier.Pick(1, 1, len(mixes))]
	if *runMix != "" {
		chosen = slices.DeleteFunc(slices.Clone(mixes), func(m mix) bool { return !strings.HasPrefix(m.name, *runMix) })
	}
	if len(chosen) == 0 {
		t.Fatalf("there is no mix %q", *runMix)
	}
	for _, m := range chosen {
		t.Run(m.name, func(t *testing.T) {
			if *runFor == 0 { // a long run has the machine to itself
				t.Parallel()
			}
			seed := *runSeed
			if seed == 0 {
				seed = rand.Uint64()
			}
			t.Logf("seed %d", seed)
			m.run(t, length, seed)
		})
	}
}

// run is one run.
func (m *mix) run(t *testing.T, length time.Duration, seed uint64) {
	c := newCluster(t, m.nodes, m.durable, m.settings)
	c.startAll()
	h := &harm{c: c, load: startClients(c, time.Duration(m.nodes*len(c.names))*time.Second/400, seed), rest: m.rest, one: m.one, count: make(map[string]int)}
	for _, f := range m.faults {
		if (netlab.Private() || !f.wrapped) && strings.HasPrefix(f.name, *runFault) {
			h.kinds = append(h.kinds, f)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer cancel()
	h.run(ctx, seed)
	c.note("the faults are over")
	h.awaitWhole(t.Context())
	if err := h.load.finish(); err != nil {
		h.errs = append(h.errs, err)
	}
	v := new(verdict)
	final, err := c.books()
	if err != nil {
		h.errs = append(h.errs, err)
	} else if m.settings.Collections {
		v = c.checkCollections(h.load.history, final)
		if err := c.countDiverged(); err != nil {
			t.Error(err)
		}
		for i, n := range c.nodes {
			if r, err := n.living().ask(t.Context(), request{Ask: "followed", Within: limit}); err != nil || r.Err != "" {
				t.Errorf("node %d: %s %v", i, r.Err, err)
			}
		}
	} else {
		v = c.check(h.load.history, final, m.settings.Available > 0)
	}
	for _, text := range v.report(t, c, h) {
		t.Error(text)
	}
	for _, err := range h.errs {
		t.Error(err)
	}
	if err := c.save(h.load.history, final); err != nil {
		t.Error(err)
	}
	if t.Failed() {
		t.Logf("seed %d; histories and what happened when are in %s, which only -artifacts keeps", seed, c.out)
	}
}

// report logs what was done and returns what is wrong.
func (v *verdict) report(t *testing.T, c *cluster, h *harm) []string {
	var b strings.Builder
	var commands, reads, slowest = map[string]int{}, map[string]int{}, time.Duration(0)
	for _, o := range h.load.history {
		if o.read() {
			reads[o.Outcome]++
		} else {
			commands[o.Outcome]++
		}
		if o.Outcome == yes {
			slowest = max(slowest, o.End-o.Begin)
		}
	}
	took := time.Since(c.began)
	fmt.Fprintf(&b, "%v: %d calls, %.0f/s; commands: %d acknowledged, %d without effect, %d unknown; strong reads: %d answered, %d not; slowest answer %v\n",
		took.Round(time.Second), len(h.load.history), float64(len(h.load.history))/took.Seconds(),
		commands[yes], commands[no], commands[unknown], reads[yes], reads[no]+reads[unknown], slowest.Round(time.Millisecond))
	for _, name := range slices.Sorted(maps.Keys(h.count)) {
		fmt.Fprintf(&b, "  %4d %s\n", h.count[name], name)
	}
	for _, name := range slices.Sorted(maps.Keys(c.events)) {
		fmt.Fprintf(&b, "  %4d times told: %s\n", c.events[name], name)
	}
	fmt.Fprintf(&b, "%d histories checked by porcupine; commands lost %d, doubled %d, never sent %d, without effect and there %d, out of order %d, wrongly answered %d; "+
		"acknowledged and told as diverged %d", v.histories, v.lost, v.doubled, v.invented, v.risen, v.misplaced, v.wrong, v.reported)
	for k, p := range h.load.pauses() {
		fmt.Fprintf(&b, "\nlongest pause of the %s: %v", c.names[k], p)
		if p.length > *runPause {
			v.violate(nil, "%s: no command was acknowledged for %v, although a majority was well and connected", c.names[k], p)
		}
	}
	t.Log(b.String())
	for _, what := range []string{orphaned, repeated} {
		if n := c.events[what]; n > 0 {
			v.violate(nil, "%d times %s", n, what)
		}
	}
	if n := c.events[groups.StateDiverged.String()]; n > 0 {
		v.violate(nil, "%d times a member wrote its state as other bytes than the group had agreed on", n)
	}
	if commands[yes] == 0 || reads[yes] == 0 {
		v.violate(nil, "no command or no read was answered")
	}
	return v.violations
}
