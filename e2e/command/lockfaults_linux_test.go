package command

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const (
	// maxOverlap is the documented time for which a command can work beside the next holder.
	maxOverlap = 5 * time.Second
	// schedulingSlack allows for the delivery of a signal on a busy host.
	schedulingSlack = 3 * time.Second
)

// contenderScript does its work in two descendants, until the file stop.RUN exists. Each of them logs its steps. One ends on
// SIGTERM and has left the script's session, and the other ignores SIGTERM.
const contenderScript = `
work='while [ -e log ] && [ ! -e stop.$RUN ]; do echo "$RUN $0 $EPOCHREALTIME" >>log; sleep 0.1; done'
setsid bash -c "$work" obedient >/dev/null 2>&1 &
bash -c "trap '' TERM; $work" stubborn >/dev/null 2>&1 &
wait`

// contest is a set of commands that compete for a lock on servers in memory.
type contest struct {
	t           *testing.T
	dir         string
	lease       time.Duration
	random      *rand.Rand
	serverHosts []*host
	servers     []*proctest.Process
	hosts       []*host      // the hosts of the contenders
	current     []*contender // by host; nil if the next one must be started
	all         []*contender // by run
}

// contender is one run of "mosaik lock".
type contender struct {
	*proctest.Process
	run, host int
}

// work is the period in which a run has worked.
type work struct {
	run   int
	first time.Time
	last  map[string]time.Time // by worker
}

// lockFault is an event that ends the work of the holder.
type lockFault struct {
	name       string
	needsHosts bool
	// inject starts the fault. It may return a function that ends it once the next holder works.
	inject func(c *contest, holder *contender) (heal func())
}

var lockFaults = []lockFault{
	{"kill the holder", false, func(_ *contest, holder *contender) func() {
		holder.Signal(syscall.SIGKILL)
		return nil
	}},
	{"freeze the holder", false, func(c *contest, holder *contender) func() {
		c.freeze(holder)
		return nil
	}},
	{"partition the holder", true, func(c *contest, holder *contender) func() {
		h := c.hosts[holder.host]
		c.check(h.net.Unplug(h.i))
		return func() { c.check(h.net.Heal()) }
	}},
	{"restart all servers while the holder is frozen", false, func(c *contest, holder *contender) func() {
		c.freeze(holder) // It cannot learn that the lock has forgotten it, so only the grace period protects it.
		c.restartServers()
		return c.awaitServers
	}},
	{"restart all servers", false, func(c *contest, _ *contender) func() {
		c.restartServers()
		return c.awaitServers
	}},
	{"restart one server", true, func(c *contest, holder *contender) func() {
		i := c.random.IntN(len(c.servers))
		c.servers[i].Kill()
		c.startServer(i)
		c.finish(holder)
		return c.awaitServers
	}},
	{"freeze one server", true, func(c *contest, holder *contender) func() {
		s := c.servers[c.random.IntN(len(c.servers))]
		s.Signal(syscall.SIGSTOP)
		c.finish(holder)
		return func() {
			s.Signal(syscall.SIGCONT)
			c.awaitServers()
		}
	}},
}

// TestLockContest lets scripts with children contend for a lock under faults. The work of two scripts may overlap only as long as
// the first one ignores SIGTERM, and for at most maxOverlap. The CI tier injects each fault that needs only one host into a contest
// of its own. The long tier injects all faults repeatedly, in a random order, also on six hosts and with "mosaik node" as the server.
func TestLockContest(t *testing.T) {
	t.Parallel()
	tier.Need(t, tier.CI, "it waits for a lease to expire")
	tier.Tool(t, "bash")
	// A missing grace period shows only if the lease outlasts the restart of the servers and schedulingSlack.
	lease := tier.Pick(8*time.Second, 8*time.Second, 12*time.Second)
	oneHost := contestLayout{[]int{0}, []int{0, 0, 0}, lease}
	localFaults := slices.DeleteFunc(slices.Clone(lockFaults), func(f lockFault) bool { return f.needsHosts })
	if tier.Current() == tier.Long {
		t.Run("one host", func(t *testing.T) { runContest(t, oneHost, slices.Repeat(localFaults, 4)) })
		t.Run("six hosts", func(t *testing.T) {
			runContest(t, contestLayout{[]int{0, 1, 2}, []int{3, 4, 5}, lease}, slices.Repeat(lockFaults, 4))
		})
		return
	}
	for _, f := range localFaults {
		t.Run(f.name, func(t *testing.T) { runContest(t, oneHost, []lockFault{f}) })
	}
}

// runContest injects faults in a random order, and checks the overlaps.
func runContest(t *testing.T, layout contestLayout, faults []lockFault) {
	t.Parallel()
	seed := tier.Seed()
	t.Logf("seed %d", seed)
	c := newContest(t, seed, layout)
	c.random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	c.awaitHolderAfter(nil)
	c.awaitServers()
	for _, f := range faults {
		// Leave time for a renewal, so that the fault can meet a short or a full lease.
		time.Sleep(time.Duration(c.random.Int64N(int64(time.Second))))
		holder := c.awaitHolderAfter(nil)
		t.Logf("%s: %s; run %d holds the lock", time.Now().Format(time.StampMilli), f.name, holder.run)
		heal := f.inject(c, holder)
		c.awaitHolderAfter(holder)
		if heal != nil {
			heal()
		}
	}
	time.Sleep(maxOverlap + schedulingSlack + time.Second) // A worker that has survived shows in the log by then.
	c.checkOverlaps()
}

// contestLayout configures a contest.
type contestLayout struct {
	servers, contenders []int // the numbers of their hosts
	lease               time.Duration
}

// newContest starts the servers.
func newContest(t *testing.T, seed uint64, layout contestLayout) *contest {
	servers, contenders := layout.servers, layout.contenders
	c := &contest{t: t, dir: t.TempDir(), lease: layout.lease, random: rand.New(rand.NewPCG(seed, 0)),
		servers: make([]*proctest.Process, len(servers)), current: make([]*contender, len(contenders))}
	c.check(os.WriteFile(filepath.Join(c.dir, "log"), nil, 0o600))
	all := hosts(t, slices.Max(contenders)+1)
	var peers []string
	for _, i := range servers {
		c.serverHosts, peers = append(c.serverHosts, all[i]), append(peers, all[i].net.Addr(i))
	}
	for _, i := range contenders {
		c.hosts = append(c.hosts, all[i])
	}
	for _, h := range all {
		h.env = append(h.env, "LC_ALL=C", fmt.Sprint("MOSAIK_MEMBERS=", len(servers)))
		if len(all) > 1 {
			h.env = append(h.env, "MOSAIK_REACH=lan", "MOSAIK_MDNS=off", "MOSAIK_PEERS="+strings.Join(peers, ","))
		}
	}
	for i := range servers {
		c.startServer(i)
	}
	return c
}

func (c *contest) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *contest) startServer(i int) {
	h := c.serverHosts[i]
	cmd := h.command("lockserver", "contest", c.lease.String()) // "mosaik node" has a grace period of 32 s
	if tier.Current() == tier.Long {
		cmd = h.command("mosaik", "node", "contest", "--lock", "l", "--in-memory", "--log", "error")
	}
	c.servers[i] = proctest.Start(c.t, cmd, h.enter())
}

func (c *contest) restartServers() {
	for _, s := range c.servers {
		s.Kill()
	}
	for i := range c.servers {
		c.startServer(i)
	}
}

// freeze stops a lock command and its node for the rest of the test, but not its script.
func (c *contest) freeze(holder *contender) {
	freezeWithKeeper(c.t, holder.Process)
	c.current[holder.host] = nil
}

// awaitServers waits until all servers vote, so that the lock tolerates the loss of one.
func (c *contest) awaitServers() {
	var out string
	if len(c.servers) > 1 && !eventually(func() bool {
		out, _ = c.serverHosts[0].run("status", "contest")
		return strings.Contains(out, "3 of 3")
	}) {
		c.t.Fatalf("the servers have not formed a group:\n%s", out)
	}
}

// replenish starts a contender on each host that has none.
func (c *contest) replenish() {
	for i, h := range c.hosts {
		if c.current[i] != nil && !chans.Ready(c.current[i].Exited()) {
			continue
		}
		cmd := h.command("mosaik", "lock", "contest", "l", "--join", "--lease", c.lease.String(), "--", "sh", "-c", contenderScript)
		cmd.Dir, cmd.Env = c.dir, append(slices.Clone(cmd.Env), fmt.Sprint("RUN=", len(c.all)))
		next := &contender{Process: proctest.Start(c.t, cmd, h.enter()), run: len(c.all), host: i}
		c.t.Cleanup(func() { c.finish(next) })
		c.current[i], c.all = next, append(c.all, next)
	}
}

// finish lets a script exit normally.
func (c *contest) finish(holder *contender) {
	c.check(os.WriteFile(filepath.Join(c.dir, fmt.Sprint("stop.", holder.run)), nil, 0o600))
}

// awaitHolderAfter returns the contender that has begun its work last, once that is not previous.
func (c *contest) awaitHolderAfter(previous *contender) (holder *contender) {
	c.t.Helper()
	if !eventually(func() bool {
		c.replenish()
		if log := c.readLog(); len(log) > 0 {
			holder = c.all[log[len(log)-1].run]
		}
		return holder != nil && holder != previous
	}) {
		c.t.Fatal("no further contender has got the lock")
	}
	return holder
}

// readLog returns the work of the runs, in the order of their first steps.
func (c *contest) readLog() (log []work) {
	text, err := os.ReadFile(filepath.Join(c.dir, "log"))
	c.check(err)
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(line, "\n") {
			break // a write is in progress
		}
		var run int
		var worker string
		var seconds float64
		_, err := fmt.Sscan(line, &run, &worker, &seconds)
		c.check(err)
		at := time.UnixMicro(int64(seconds * 1e6))
		i := slices.IndexFunc(log, func(w work) bool { return w.run == run })
		if i < 0 {
			i, log = len(log), append(log, work{run, at, make(map[string]time.Time)})
		}
		log[i].last[worker] = at
	}
	return log
}

// checkOverlaps checks that each run has stopped working in time after the next one began.
func (c *contest) checkOverlaps() {
	limits := map[string]time.Duration{"obedient": schedulingSlack, "stubborn": maxOverlap + schedulingSlack}
	log := c.readLog()
	for i, next := range log[1:] {
		for worker, last := range log[i].last {
			overlap := last.Sub(next.first).Round(time.Millisecond)
			c.t.Logf("the %s worker of run %d overlaps with run %d for %v", worker, log[i].run, next.run, max(overlap, 0))
			if overlap > limits[worker] {
				c.t.Errorf("that is more than %v", limits[worker])
			}
		}
	}
}
