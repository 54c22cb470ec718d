package mergetest

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

var showLogs = flag.Bool("merge.logs", false, "print the logs of the nodes")

// medium is where a host keeps its data.
type medium string

const (
	inMemory medium = "memory"
	onDisk   medium = "disk"
	// noArchive is a store on disk that cannot save copies.
	noArchive medium = "disk without an archive"
)

// smallLog is a retention with which [lab.compact] needs few entries.
var smallLog = groups.WithRetention(groups.Retention{Keep: 10, MaxEntries: maxEntries})

const maxEntries = 20

// host runs one node with one replica.
type host struct {
	replica
	index   int
	dir     string // empty for a host in memory
	store   logstore.Store
	options []groups.Option // if not nil, these options replace the lab's options when the host next starts
	full    bool            // the disk is full from the next start on
	sync    time.Duration   // the duration of a sync from the next start on, or zero for a fast disk
}

// lab is a simulated network whose hosts all open the same group.
type lab struct {
	*testing.T
	net        *testnet.Sim
	kind       kind
	options    []groups.Option
	hosts      []*host
	background sync.WaitGroup
}

// runLab runs a test in virtual time. Its group names a merge policy, so that histories with writes merge by themselves.
func runLab(t *testing.T, k kind, test func(*lab), opts ...testnet.Option) {
	synctest.Test(t, func(t *testing.T) {
		if *showLogs {
			opts = append(opts, testnet.Verbose(slog.LevelInfo))
		}
		quickStart := groups.WithConsensus(groups.Consensus{BootstrapDelay: 500 * time.Millisecond})
		l := &lab{T: t, net: testnet.Simulated(t, 0, opts...), kind: k, options: []groups.Option{quickStart, groups.MergeRepropose()}}
		defer func() {
			for _, h := range l.up() {
				if s := h.status(); t.Failed() {
					t.Logf("host %d: history %s, %v, reason %q, note %q, state %v", h.index, s.History, s.Role, s.Reason, s.Note, h.state())
				}
			}
			l.stop(l.net.Kill, l.up()...)
			l.background.Wait()
		}()
		test(l)
	})
}

func (l *lab) use(opts ...groups.Option) { l.options = append(l.options, opts...) }

// useNoPolicy gives the group the default, with which only a recovery leads to such a merge. It must precede use.
func (l *lab) useNoPolicy() { l.options = l.options[:1] }

// lateOption evaluates an option at each start of a node.
func lateOption[O ~func(C) error, C any](option func() O) O {
	return func(c C) error { return option()(c) }
}

// add starts n hosts that know each other and some peers.
func (l *lab) add(n int, m medium, peers ...*host) (added []*host) {
	for range n {
		h := &host{index: l.net.Len()}
		var opts []mosaik.Option
		if m != inMemory {
			h.dir = l.TempDir()
			opts = append(opts, lateOption(func() mosaik.Option {
				if m == noArchive {
					return mosaik.WithStorage(struct{ logstore.Store }{h.store})
				}
				return mosaik.WithStorage(h.store)
			}))
		}
		h.openStore()
		l.net.Add(opts...)
		l.hosts, added = append(l.hosts, h), append(added, h)
	}
	l.introduce(slices.Concat(added, peers))
	for _, h := range added {
		h.replica = openReplica(l.net.Node(h.index), l.kind, groupName, l.options...)
	}
	return added
}

func (h *host) openStore() {
	var reserve int64 // the tests do not depend on the free space of the real disk
	if h.full {
		reserve = 1 << 60
	}
	if h.dir != "" {
		// The memory limit also shrinks the write-ahead log, whose allocation would dominate the CPU time.
		h.store = must(pebble.Open(h.dir, pebble.WithReserve(reserve), pebble.WithMemoryLimit(32<<20),
			pebble.WithLogger(slog.New(slog.DiscardHandler))))
	}
	if h.sync > 0 {
		h.store = slowDown(h.store, h.sync)
	}
}

// bootstrap starts n hosts in a history of their own, which is cut off from all other hosts.
func (l *lab) bootstrap(n int, m medium) []*host {
	l.Helper()
	if len(l.hosts) > 0 {
		l.partition(l.hosts)
	}
	hosts := l.add(n, m)
	l.awaitUnited(hosts...)
	l.await("all hosts are ready", func() bool { return all(hosts, func(h *host) bool { return h.status().Ready }) })
	if n == 3 {
		l.await("three voters", func() bool { return all(hosts, func(h *host) bool { return h.status().Voters == 3 }) })
	}
	return hosts
}

// introduce lets hosts discover each other, as far as the network permits.
func (l *lab) introduce(hosts []*host) {
	for i, a := range hosts {
		for _, b := range hosts[i+1:] {
			from, to := l.net.Node(a.index), l.net.Node(b.index).Addr()
			l.background.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
				defer cancel()
				_ = from.Discovery().SyncWith(ctx, to) // it fails across a partition
			})
		}
	}
}

// partition separates the sides from each other, and from all other hosts.
func (l *lab) partition(sides ...[]*host) {
	indices := make([][]int, len(sides))
	for i, side := range sides {
		for _, h := range side {
			indices[i] = append(indices[i], h.index)
		}
	}
	l.net.Partition(indices...)
}

func (l *lab) heal() {
	l.net.Heal()
	l.introduce(l.up())
}

// stop stops hosts with a method of the network.
func (l *lab) stop(how func(int), hosts ...*host) {
	for _, h := range hosts {
		how(h.index)
		if h.store != nil {
			if err := h.store.Close(); err != nil {
				l.Errorf("close the store of host %d: %v", h.index, err)
			}
		}
	}
}

func (l *lab) start(hosts ...*host) {
	for _, h := range hosts {
		h.openStore()
		options := l.options
		if h.options != nil {
			options = h.options
		}
		h.replica = openReplica(l.net.Restart(h.index), l.kind, groupName, options...)
	}
}

func (l *lab) restart(hosts ...*host) {
	l.stop(l.net.Kill, hosts...)
	l.start(hosts...)
}

func (l *lab) up() (hosts []*host) {
	up := l.net.Up()
	for _, h := range l.hosts {
		if slices.Contains(up, h.index) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func all(hosts []*host, cond func(*host) bool) bool {
	return !slices.ContainsFunc(hosts, func(h *host) bool { return !cond(h) })
}

// leaderFirst returns the hosts of a history, starting with its leader.
func (l *lab) leaderFirst(hosts []*host) []*host {
	l.Helper()
	var i int
	l.await("a leader", func() bool {
		i = slices.IndexFunc(hosts, func(h *host) bool { return h.status().Role == groups.Leader })
		return i >= 0
	})
	return slices.Concat(hosts[i:], hosts[:i])
}

// waitTimeout is the virtual time after which a wait fails.
const waitTimeout = 2 * time.Minute

func (l *lab) await(what string, cond func() bool) {
	l.Helper()
	for start := time.Now(); !cond(); time.Sleep(max(5*time.Millisecond, time.Since(start)/10)) {
		if time.Since(start) > waitTimeout {
			l.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func (h *host) history() string { return h.status().History }

// united reports whether hosts are online in one history.
func united(hosts []*host) bool {
	history := hosts[0].history()
	return all(hosts, func(h *host) bool { s := h.status(); return s.Online && s.History == history })
}

func (l *lab) awaitUnited(hosts ...*host) {
	l.Helper()
	l.await("the hosts are online in one history", func() bool { return united(hosts) })
}

func (l *lab) awaitState(want state, hosts ...*host) {
	l.Helper()
	l.await(fmt.Sprint("the state ", want), func() bool {
		return all(hosts, func(h *host) bool { return slices.Equal(h.state(), want) })
	})
}

// write performs writes, and returns them with the keys that the caller has received.
func (l *lab) write(h *host, writes ...write) []write {
	l.Helper()
	writes = slices.Clone(writes)
	for i, w := range writes {
		var err error
		if writes[i].key, err = h.write(l.Context(), w); err != nil {
			l.Fatalf("%v on host %d: %v", w, h.index, err)
		}
	}
	return writes
}

// compact pads a log with the retention smallLog until all hosts have compacted the earlier entries.
func (l *lab) compact(hosts ...*host) {
	l.Helper()
	const entries = 2*maxEntries + 5
	for range entries {
		if err := hosts[0].pad(l.Context()); err != nil {
			l.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	time.Sleep(time.Second) // the age of Status.LogEntries
	l.await("the log is compacted", func() bool {
		return all(hosts, func(h *host) bool { s := h.status(); return s.LogCut && s.LogEntries < entries })
	})
}

// cutOff separates the first host from the others once it has all of their writes, and waits until the others have a leader.
func (l *lab) cutOff(hosts []*host) {
	l.Helper()
	l.awaitReplicated(hosts...)
	l.partition(hosts[:1])
	l.leaderFirst(hosts[1:])
}

// awaitReplicated waits until the hosts of a history have applied the same commands.
func (l *lab) awaitReplicated(hosts ...*host) {
	l.Helper()
	l.await("the hosts have applied the same commands", func() bool {
		return all(hosts, func(h *host) bool { return h.status().Committed == hosts[0].status().Committed })
	})
}

// fail takes hosts out of service until revive. Hosts in memory are only isolated, because they would lose their data.
func (l *lab) fail(hosts ...*host) {
	l.Helper()
	l.awaitReplicated(hosts...)
	for _, h := range hosts {
		if h.dir == "" {
			l.net.Isolate(h.index)
		} else {
			l.stop(l.net.PowerOff, h)
		}
	}
}

// revive heals the network, and starts the given hosts if they are down.
func (l *lab) revive(hosts ...*host) {
	l.net.Heal()
	for _, h := range hosts {
		if !slices.Contains(l.up(), h) {
			l.start(h)
		}
	}
	l.introduce(l.up())
}

// recoverOn recovers the group on a host that has lost its quorum.
func (l *lab) recoverOn(h *host) {
	l.Helper()
	l.await("the recovery", func() bool {
		plan, err := h.RecoveryPlan(l.Context())
		return err == nil && plan.Needed && h.Recover(l.Context(), plan) == nil
	})
	l.awaitUnited(h)
}

// outage cuts off the first host, lets the others do their last work and fail, and recovers the first host.
func (l *lab) outage(hosts []*host, lastWork func()) {
	l.Helper()
	l.cutOff(hosts)
	lastWork()
	l.fail(hosts[1:]...)
	// Isolated hosts can mistake an outage of less than about four election timeouts for an election, and then win the merge
	// (decision 49).
	time.Sleep(10 * time.Second)
	l.recoverOn(hosts[0])
}

func inConflict(h *host) bool { return len(h.status().Conflicts) > 0 }

// awaitConflict waits until all running hosts report a conflict, and checks that they stay in their histories.
func (l *lab) awaitConflict() {
	l.Helper()
	hosts := l.up()
	l.await("a conflict", func() bool { return all(hosts, inConflict) })
	time.Sleep(10 * time.Second)
	if !all(hosts, inConflict) {
		l.Fatal("the conflict has ended without an operator")
	}
}

// orderMerge resolves the conflict of a host as an operator would.
func (l *lab) orderMerge(h *host, opts ...groups.MergeOption) {
	l.Helper()
	if err := h.Merge(l.Context(), h.status().Conflicts[0], opts...); err != nil {
		l.Fatalf("Merge on host %d: %v", h.index, err)
	}
	l.awaitUnited(l.up()...)
}
