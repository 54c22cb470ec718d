//go:build linux

package faultrun

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	runFor   = flag.Duration("faultrun.for", 0, "duration of each mix (default 6 s in the default tier, otherwise 30 s)")
	runMix   = flag.String("faultrun.mix", "", "name prefix of the mixes to run (default: the first mix, or all mixes in the long tier)")
	maxStall = flag.Duration("faultrun.pause", 15*time.Second, "longest time a group may acknowledge no command while a quorum is healthy and connected")
	runFault = flag.String("faultrun.fault", "", "name prefix of the faults to inject")
	runSeed  = flag.Uint64("faultrun.seed", 0, "seed for faults and clients (default 1, and random in the long tier)")
)

// mix is a cluster configuration together with the faults to inject.
type mix struct {
	name     string
	nodes    int
	durable  bool
	settings settings
	maxDelay time.Duration // maximum delay between two faults
	serial   bool          // one process fault at a time, so that only network faults can cause quorum loss
	faults   []*fault
}

var (
	netFaults = []*fault{
		{name: "split", network: true, do: partition(true)},
		{name: "split, one way", network: true, do: partition(false)},
		{name: "partial split", network: true, do: partialPartition},
		{name: "cable unplugged", network: true, do: unplug},
	}
	killFaults = []*fault{
		{name: "SIGKILL", do: killOne},
		{name: "SIGKILL of many", do: killMany},
		{name: "SIGKILL of all", do: killAll},
	}
	volatileKills = []*fault{
		{name: "SIGKILL", needsHealthy: true, do: killMinority},
		{name: "restart", needsHealthy: true, do: restart},
	}
	suspendFault  = &fault{name: "SIGSTOP", do: suspendNodes}
	transferFault = &fault{name: "leadership transfers", do: transferLeadership}
	clockFault    = &fault{name: "clock stepped", do: jumpClock}
	restartFault  = &fault{name: "restart", do: restart}
	diskFaults    = []*fault{
		{name: "disk full", needsNamespaces: true, do: diskFull},
		{name: "torn tail", do: tornTail},
		{name: "truncated tail", exclusive: true, do: corruptLog(corruptTruncated)},
		{name: "flipped byte", exclusive: true, do: corruptLog(corruptFlipped)},
	}
	syncFaults = []*fault{
		{name: "disk hangs", do: syncFault(true)},
		{name: "disk slow", do: syncFault(false)},
	}
	longPartitionFault = &fault{name: "split, longer than PurgeAfter", network: true, do: longPartition}
	slowLinkFault      = &fault{name: "slow links", network: true, do: slowLinks}
	hostFaults         = []*fault{
		{name: "started with a wrong clock", do: wrongClock},
		{name: "host replaced", needsNamespaces: true, needsHealthy: true, do: replaceHost},
		{name: "host cloned", needsNamespaces: true, exclusive: true, do: cloneHost},
		{name: "old copy of the store", exclusive: true, do: rollBackDisk},
	}
)

var restoreFault = &fault{name: "restored from backups", exclusive: true, do: restoreAll}

func join(lists ...[]*fault) []*fault { return slices.Concat(lists...) }

var mixes = []mix{
	{
		name: "durable-5", nodes: 5, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second},
		faults:   join(netFaults, killFaults, diskFaults, []*fault{suspendFault, transferFault, clockFault, restartFault}),
	},
	{
		name: "volatile-5", nodes: 5, maxDelay: 2 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, Patience: 4 * time.Second},
		faults:   join(netFaults[2:3], volatileKills, volatileKills, []*fault{transferFault, suspendFault}),
	},
	{
		name: "available-3", nodes: 3, maxDelay: 4 * time.Second,
		settings: settings{Expect: 3, Available: 3 * time.Second, Surface: true, Patience: 4 * time.Second},
		faults:   join(netFaults, netFaults, []*fault{suspendFault}),
	},
	{
		name: "collections-5", nodes: 5, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Collections: true},
		faults:   join(netFaults, killFaults, []*fault{suspendFault, suspendFault, restartFault}),
	},
	{
		name: "service-5", nodes: 5, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Collections: true, Chains: true},
		faults:   join(netFaults, killFaults, []*fault{suspendFault, restartFault, restoreFault}),
	},
	{
		name: "collections-volatile-5", nodes: 5, maxDelay: 2 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, Patience: 4 * time.Second, Collections: true},
		faults:   join(netFaults[2:3], volatileKills, []*fault{suspendFault, suspendFault, clockFault}),
	},
	{
		name: "workers-5", nodes: 5, durable: true, maxDelay: 8 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Workers: true},
		faults:   join(netFaults, killFaults, []*fault{suspendFault, suspendFault, restartFault, restartFault}),
	},
	{
		name: "log-3", nodes: 3, durable: true, maxDelay: 6 * time.Second,
		settings: settings{Expect: 3, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Log: true},
		faults:   join(netFaults, killFaults, logFaults, []*fault{suspendFault, restartFault}),
	},
	{
		name: "available-durable-5", nodes: 5, durable: true, maxDelay: 4 * time.Second,
		settings: settings{Expect: 5, Available: 3 * time.Second, Patience: 4 * time.Second},
		faults:   join(netFaults, netFaults, killFaults, []*fault{suspendFault, restartFault}),
	},
	{
		name: "durable-3", nodes: 3, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 3, Patience: 4 * time.Second},
		faults:   join(killFaults, diskFaults, []*fault{restartFault, suspendFault}),
	},
	{
		name: "volatile-3", nodes: 3, maxDelay: 3 * time.Second,
		settings: settings{Expect: 3, Patience: 4 * time.Second},
		faults:   join(netFaults, []*fault{transferFault, clockFault, suspendFault}),
	},
	{
		name: "leases-5", nodes: 5, durable: true, maxDelay: 2 * time.Second,
		settings: settings{Expect: 5, Leases: 100 * time.Millisecond, Snapshots: true, Patience: 4 * time.Second},
		faults:   join(netFaults, killFaults, []*fault{transferFault, transferFault, suspendFault, restartFault, clockFault}),
	},
	{
		name: "early-3", nodes: 3, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 3, EarlyCommit: true, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second},
		faults:   join(netFaults, killFaults, powerFaults, powerFaults, syncFaults[1:], []*fault{transferFault, suspendFault, restartFault}),
	},
	{
		name: "early-collections-3", nodes: 3, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 3, EarlyCommit: true, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, Collections: true},
		faults:   join(netFaults, killFaults, powerFaults, []*fault{suspendFault, restartFault}),
	},
	{
		name: "fleet-5", nodes: 5, durable: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 5, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, PurgeAfter: 20 * time.Second},
		faults:   join(syncFaults, hostFaults, killFaults[:2], []*fault{longPartitionFault, slowLinkFault, restartFault}),
	},
	{
		name: "fleet-3", nodes: 3, durable: true, serial: true, maxDelay: 3 * time.Second,
		settings: settings{Expect: 3, Snapshots: true, RemoveDurableAfter: 10 * time.Second, Patience: 4 * time.Second, PurgeAfter: 20 * time.Second},
		faults:   join(syncFaults, hostFaults, []*fault{longPartitionFault, slowLinkFault}),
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
		t.Fatalf("no mix matches %q", *runMix)
	}
	for _, m := range chosen {
		t.Run(m.name, func(t *testing.T) {
			if *runFor == 0 { // runs with an explicit duration do not share the host
				t.Parallel()
			}
			seed := cmp.Or(*runSeed, tier.Seed())
			t.Logf("seed %d", seed)
			switch {
			case m.settings.Workers:
				m.runWorkers(t, length, seed)
			case m.settings.Log:
				m.runLog(t, length, seed)
			default:
				m.run(t, length, seed)
			}
		})
	}
}

// selectedFaults returns the faults that match -faultrun.fault and that the host supports.
func (m *mix) selectedFaults() (faults []*fault) {
	for _, f := range m.faults {
		if (netlab.Private() || !f.needsNamespaces) && strings.HasPrefix(f.name, *runFault) {
			faults = append(faults, f)
		}
	}
	return faults
}

// startSelfDriven starts the cluster of a mix whose nodes generate the load themselves.
func (m *mix) startSelfDriven(t *testing.T) (*cluster, *faultInjector) {
	c := newCluster(t, m.nodes, m.durable, m.settings)
	c.startAll()
	return c, &faultInjector{c: c, faults: m.selectedFaults(), maxDelay: m.maxDelay, serial: m.serial, count: make(map[string]int)}
}

// runToEnd injects faults for a time, waits until the cluster is healthy, and reports the faults that failed.
func (fi *faultInjector) runToEnd(t *testing.T, length time.Duration, seed uint64) {
	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer cancel()
	fi.run(ctx, seed)
	fi.c.logf("all faults have stopped")
	fi.awaitHealthy(t.Context())
	for _, err := range fi.errs {
		t.Error(err)
	}
}

// run runs the mix once and checks the results.
func (m *mix) run(t *testing.T, length time.Duration, seed uint64) {
	c := newCluster(t, m.nodes, m.durable, m.settings)
	c.startAll()
	fi := &faultInjector{c: c, load: startClients(c, time.Duration(m.nodes*len(c.names))*time.Second/400, seed), maxDelay: m.maxDelay, serial: m.serial, count: make(map[string]int)}
	fi.faults = m.selectedFaults()
	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer cancel()
	fi.run(ctx, seed)
	c.logf("all faults have stopped")
	fi.awaitHealthy(t.Context())
	if m.settings.EarlyCommit {
		fi.load.checkEarlyCommit(t)
	}
	if err := fi.load.finish(); err != nil {
		fi.errs = append(fi.errs, err)
	}
	v := new(checkResult)
	final, err := c.finalStates()
	if err != nil {
		fi.errs = append(fi.errs, err)
	} else if m.settings.Collections {
		v = c.checkCollections(fi.load.history, final)
		if err := c.countDiverged(); err != nil {
			t.Error(err)
		}
		for i, n := range c.nodes {
			if r, err := n.process().send(t.Context(), request{Kind: "mirror", Timeout: testTimeout}); err != nil || r.Err != "" {
				t.Errorf("node %d: %s %v", i, r.Err, err)
			}
		}
	} else {
		v = c.check(fi.load.history, final, m.settings.Available > 0)
	}
	for _, text := range v.report(t, c, fi) {
		t.Error(text)
	}
	for _, err := range fi.errs {
		t.Error(err)
	}
	if err := c.saveHistory(fi.load.history, final); err != nil {
		t.Error(err)
	}
	if t.Failed() {
		t.Logf("seed %d; the history and the timeline are in %s (use -artifacts to keep them)", seed, c.artifactDir)
	}
}

// report logs a summary of the run and returns all violations.
func (r *checkResult) report(t *testing.T, c *cluster, fi *faultInjector) []string {
	var b strings.Builder
	var commands, reads, slowest = map[string]int{}, map[string]int{}, time.Duration(0)
	for _, o := range fi.load.history {
		if o.isRead() {
			reads[o.Outcome]++
		} else {
			commands[o.Outcome]++
		}
		if o.Outcome == outcomeOK {
			slowest = max(slowest, o.End-o.Start)
		}
	}
	took := time.Since(c.startTime)
	fmt.Fprintf(&b, "%v: %d calls, %.0f/s; commands: %d acknowledged, %d not applied, %d unknown; strong reads: %d succeeded, %d failed; slowest call %v\n",
		took.Round(time.Second), len(fi.load.history), float64(len(fi.load.history))/took.Seconds(),
		commands[outcomeOK], commands[outcomeNotApplied], commands[outcomeUnknown], reads[outcomeOK], reads[outcomeNotApplied]+reads[outcomeUnknown], slowest.Round(time.Millisecond))
	for _, name := range slices.Sorted(maps.Keys(fi.count)) {
		fmt.Fprintf(&b, "  %4d %s\n", fi.count[name], name)
	}
	for _, name := range slices.Sorted(maps.Keys(c.events)) {
		fmt.Fprintf(&b, "  %4d events: %s\n", c.events[name], name)
	}
	fmt.Fprintf(&b, "%d histories checked by porcupine; commands lost %d, duplicated %d, never sent %d, rejected but applied %d, out of order %d, wrong result %d; "+
		"acknowledged but reported as diverged %d", r.histories, r.lost, r.duplicated, r.neverSent, r.rejectedButApplied, r.outOfOrder, r.wrongResult, r.reported)
	for k, p := range fi.load.longestStalls() {
		fmt.Fprintf(&b, "\nlongest stall of group %s: %v", c.names[k], p)
		if p.length > *maxStall {
			r.violate(nil, "%s: no command was acknowledged for %v, although a quorum was healthy and connected", c.names[k], p)
		}
	}
	t.Log(b.String())
	for _, what := range []string{eventNotCanceled, eventRanTwice} {
		if n := c.events[what]; n > 0 {
			r.violate(nil, "%d times %s", n, what)
		}
	}
	if n := c.events[groups.StateDiverged.String()]; n > 0 {
		r.violate(nil, "%d times a member wrote a snapshot that differs from the group's", n)
	}
	if commands[outcomeOK] == 0 || reads[outcomeOK] == 0 {
		r.violate(nil, "no command or no read succeeded")
	}
	return r.violations
}
