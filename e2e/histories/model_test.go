package histories

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

var (
	firstSeed = flag.Uint64("histories.first", 1, "first seed of TestDeployments")
	seedCount = flag.Uint64("histories.seeds", 0, "number of seeds of TestDeployments; the default depends on the tier")
)

// deployment is a way to set up hosts that the manual describes.
type deployment struct {
	name  string
	setUp func(l *lab, servers []*host)
	// replaceable means that no host depends on the address of a particular server, so new hosts can replace all servers.
	replaceable bool
}

var deployments = []deployment{
	{name: "one-host", setUp: func(l *lab, servers []*host) { local(servers); l.multicast = true }},
	{name: "list", setUp: func(_ *lab, servers []*host) { listed(servers) }},
	{name: "lan-and-number", replaceable: true, setUp: func(l *lab, servers []*host) { expecting(len(servers), servers); l.multicast = true }},
	{name: "seed-and-number", setUp: func(_ *lab, servers []*host) { withPeers(servers[:1], expecting(len(servers), servers)[1:]) }},
	{name: "list-and-number", replaceable: true, setUp: func(_ *lab, servers []*host) { expecting(len(servers), listed(servers)) }},
	{name: "name-and-number", replaceable: true, setUp: func(_ *lab, servers []*host) { expecting(len(servers), named(servers)) }},
	{name: "workers", setUp: func(l *lab, servers []*host) { withPeers(listed(servers), l.add(2, inMemory)) }},
	{name: "clients", setUp: func(l *lab, servers []*host) {
		for _, h := range withPeers(expecting(len(servers), listed(servers)), l.add(2, inMemory)) {
			h.client = true
		}
	}},
}

// TestDeployments runs the deployments of the manual with default options under random faults, while all hosts sell seats and
// compete for a lock. No group may start while the rules of the bootstrap forbid it, no acknowledged write may disappear, the lock
// may never have two holders, and a group must serve again if the data of a quorum has survived. Finally, an operator types the
// commands that the status prints. [oracle] has the exact rules and their exceptions, and the test logs how often each applied.
func TestDeployments(t *testing.T) {
	// A seed needs little memory, so fewer garbage collections also suit the later tiers.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	seeds, totals := cmp.Or(*seedCount, tier.Pick[uint64](16, 56, 1000)), map[outcome]int{}
	for i := range seeds {
		seed := *firstSeed + i
		// Consecutive seeds cover all deployments in both media.
		d, m := deployments[seed%uint64(len(deployments))], []medium{inMemory, onDisk}[seed/uint64(len(deployments))%2]
		t.Run(fmt.Sprintf("%d/%s/%s", seed, d.name, m), func(t *testing.T) {
			runLab(t, func(l *lab) {
				r := newRun(l, seed, d, m)
				defer r.finish(seed)
				r.injectFaults()
				r.repair()
				r.check()
				r.followAdvice()
				for o := range r.oracle.outcomes {
					totals[o]++
				}
			}, testnet.Seed(seed))
		})
	}
	for _, o := range slices.Sorted(maps.Keys(totals)) {
		t.Logf("%4d of %d seeds: %s", totals[o], seeds, o)
	}
}

// fleet is a lab whose servers change.
type fleet struct {
	*lab
	deployment deployment
	servers    []*host
	medium     medium // of the servers
	size       int    // the permanent count of servers
	// oversized means that there have been more servers than the number of members, or than the list without a number.
	oversized bool
}

// run is one seed of the model.
type run struct {
	*fleet
	rng      *rand.Rand // determines the schedule, which depends on the nodes only through their readiness in a roll-out
	oracle   *oracle
	programs map[*host]*program
	quiet    atomic.Bool // the programs make few calls, so that a long wait is cheap

	images    map[*host]volume // old copies of the hosts' disks
	unmounted map[*host]volume // the volumes of the hosts that run on an empty directory instead
	keys      int              // the number of keys that replacements have used

	started  time.Time
	schedule []string
}

func newRun(l *lab, seed uint64, d deployment, m medium) *run {
	r := &run{fleet: &fleet{lab: l, deployment: d, medium: m}, rng: rand.New(rand.NewPCG(seed, 0x686973746f7279)), started: time.Now(),
		programs: map[*host]*program{}, images: map[*host]volume{}, unmounted: map[*host]volume{}}
	r.size = pick(r.rng, 3, 3, 3, 3, 3, 4, 5, 5)
	r.servers = l.add(r.size, m)
	d.setUp(l, r.servers)
	if number := r.servers[0].members; number == 4 || number == 5 && r.rng.IntN(2) == 0 {
		expecting(3, r.servers)
		r.oversized = true
	}
	keyFiles := m == inMemory && r.rng.IntN(3) == 0
	if keyFiles {
		for _, h := range r.servers {
			h.key = h.String()
		}
	}
	r.oracle = newOracle(r.fleet, r.record)
	r.record("%d servers with the number %d, key files in memory: %t", r.size, r.servers[0].members, keyFiles)
	return r
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// record adds a line to the schedule that a failure prints.
func (r *run) record(format string, args ...any) {
	line := fmt.Sprintf("%9s  ", time.Since(r.started).Round(time.Millisecond)) + fmt.Sprintf(format, args...)
	r.schedule = append(r.schedule, line)
	if *showLogs {
		r.Log(line)
	}
}

// finish stops the programs, and explains a failure.
func (r *run) finish(seed uint64) {
	for _, p := range r.programs {
		p.stop()
	}
	if r.Failed() {
		r.Logf("schedule:\n%s\nto repeat: go test -C e2e ./histories -run TestDeployments -histories.first=%d -histories.seeds=1 -histories.logs -v",
			strings.Join(r.schedule, "\n"), seed)
	}
}

const (
	// recoveryTimeout is the time in which a group must serve again. It exceeds PurgeAfter and RemoveDurableAfter.
	recoveryTimeout = 7 * time.Minute
	// settleTime exceeds the backoff between dials, so that all hosts have met and any merge has finished.
	settleTime = time.Minute
	// busyTime is the part of a long wait in which the programs make frequent calls.
	busyTime = 15 * time.Second
)

// check waits for the groups to serve after the faults have stopped, and checks the final state.
func (r *run) check() {
	r.oracle.observe()
	obliged := slices.DeleteFunc(slices.Clone(allGroups), func(g group) bool { return !r.oracle.quorumSurvives(g) })
	members := filter(r.hosts, (*host).isMember)
	allUnited := func() bool { return !slices.ContainsFunc(allGroups, func(g group) bool { return !united(g, members) }) }
	eventually(busyTime, allUnited)
	for _, p := range r.programs {
		p.stop()
	}
	eventually(settleTime-busyTime, allUnited)
	r.oracle.observe()
	deadline := time.Now().Add(recoveryTimeout)
	for _, g := range obliged {
		if !eventually(time.Until(deadline), func() bool { return r.servesAsPromised(g) }) {
			r.Errorf("the %s does not serve again, although the data of a quorum has survived", g)
		}
	}
	time.Sleep(time.Second) // for the followers to apply the last writes
	r.oracle.checkWrites()
}

// servesAsPromised reports whether calls to a group succeed on all hosts, or an exception applies.
func (r *run) servesAsPromised(g group) bool {
	hosts := filter(r.hosts, func(h *host) bool { return h.isMember() || g != theLedger })
	failing := filter(hosts, func(h *host) bool { return h.isMember() && !h.status(g).Online || !r.programs[h].probe(g) })
	someServe := len(failing) < len(hosts)
	switch o := r.oracle; {
	case len(failing) == 0:
	case o.mayStayApart(g) && (someServe || o.waitsForRemnant(g)) && all(failing, func(h *host) bool { return o.mayYield(h, g) }):
		// checkWrites counts these.
	case someServe && g == theLock && all(failing, o.isLockRemnant):
		o.outcomes[lockRemnant] = true
	case o.awaitsRetiredHost(g):
		o.outcomes[awaitsRetired] = true
	case o.hasSplitLogs(g):
		o.outcomes[splitByOldDisk] = true
	default:
		return false
	}
	return true
}
