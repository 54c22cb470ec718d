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
}

var deployments = []deployment{
	{"one-host", func(l *lab, servers []*host) { local(servers); l.multicast = true }},
	{"list", func(_ *lab, servers []*host) { listed(servers) }},
	{"lan-and-number", func(l *lab, servers []*host) { expecting(len(servers), servers); l.multicast = true }},
	{"seed-and-number", func(_ *lab, servers []*host) { withPeers(servers[:1], expecting(len(servers), servers)[1:]) }},
	{"list-and-number", func(_ *lab, servers []*host) { expecting(len(servers), listed(servers)) }},
	{"workers", func(l *lab, servers []*host) { withPeers(listed(servers), l.add(2, inMemory)) }},
	{"clients", func(l *lab, servers []*host) {
		for _, h := range withPeers(expecting(len(servers), listed(servers)), l.add(2, inMemory)) {
			h.client = true
		}
	}},
}

// TestDeployments runs the deployments of the manual with default options under random faults, while all hosts sell seats and
// compete for a lock. No acknowledged write may disappear, the lock may never have two holders, and a group must serve again if
// the data of a quorum has survived. [oracle] has the exact rules and their exceptions, and the test logs how often each applied.
func TestDeployments(t *testing.T) {
	// A seed needs little memory, so fewer garbage collections also suit the later tiers.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	seeds, totals := cmp.Or(*seedCount, tier.Pick[uint64](14, 56, 1000)), map[outcome]int{}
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

// run is one seed of the model.
type run struct {
	*lab
	rng      *rand.Rand // determines the schedule, which does not depend on what the nodes do
	servers  []*host
	medium   medium // of the servers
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
	r := &run{lab: l, rng: rand.New(rand.NewPCG(seed, 0x686973746f7279)), medium: m, started: time.Now(),
		programs: map[*host]*program{}, images: map[*host]volume{}, unmounted: map[*host]volume{}}
	r.servers = l.add(pick(r.rng, 3, 3, 3, 5), m)
	d.setUp(l, r.servers)
	keyFiles := m == inMemory && r.rng.IntN(3) == 0
	if keyFiles {
		for _, h := range r.servers {
			h.key = h.String()
		}
	}
	r.oracle = newOracle(l, r.servers, r.record)
	r.record("%d servers, key files in memory: %t", len(r.servers), keyFiles)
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
	case someServe && o.mayStayApart(g), o.waitsForRemnant(g): // checkWrites counts these
	case someServe && g == theLock && all(failing, o.isLockRemnant):
		o.outcomes[lockRemnant] = true
	case o.hasSplitLogs(g):
		o.outcomes[splitByOldDisk] = true
	default:
		return false
	}
	return true
}
