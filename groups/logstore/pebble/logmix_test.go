package pebble_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/logcheck"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// logMix is three replicas of a log under load, on a simulated network and simulated disks.
type logMix struct {
	t     *testing.T
	net   *testnet.Sim
	rng   *rand.Rand
	start time.Time
	hosts [3]*logHost

	mu     sync.Mutex // guards events
	events []logcheck.Event
}

// logHost is a running replica.
type logHost struct {
	logcheck.Workload
	index                        int // in the network
	disk                         *vfs.MemFS
	full                         *faults
	store                        logstore.Store
	stopProducers, stopConsumers func()
}

// background runs f in a goroutine, and returns a function that cancels it and waits for it.
func background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() { cancel(); running.Wait() }
}

// boot opens the log on a running node and starts its workload.
func (m *logMix) boot(index int, disk *vfs.MemFS) *logHost {
	h := &logHost{index: index, disk: disk, full: &faults{
		err:   &os.PathError{Op: "write", Path: "disk", Err: ostest.ErrNoSpace},
		match: func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt },
	}}
	h.store = open(m.t, "store", pebble.WithFS(errorfs.Wrap(disk, h.full)))
	openLog := func(name string, opts ...collections.Option) *logcheck.Log {
		log, err := collections.NewLog[logcheck.Entry](m.net.Node(index), name, append(opts, collections.ExpectMembers(3), collections.WithStorage(h.store),
			collections.LeaseTime(2*time.Second), collections.WithGroup(
				groups.WithConsensus(groups.Consensus{RemoveDurableAfter: 10 * time.Second}), groups.WithRetention(groups.Retention{Keep: 50, MaxEntries: 500})))...)
		if err != nil {
			m.t.Fatal(err)
		}
		return log
	}
	h.Workload = logcheck.Workload{
		Log: openLog("events"), Bounded: openLog("bounded", logcheck.BoundedRetention()...),
		Interval: time.Second, Padding: 16 << 10, Clock: func() time.Duration { return time.Since(m.start) },
		Record: func(e logcheck.Event) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.events = append(m.events, e)
		},
	}
	h.stopProducers, h.stopConsumers = background(h.Produce), background(h.Consume)
	return h
}

// addHost starts a node with an empty disk.
func (m *logMix) addHost() *logHost {
	m.net.Add()
	m.net.DiscoverAll(m.t.Context())
	return m.boot(m.net.Len()-1, vfs.NewCrashableMem())
}

// powerOff stops a host and returns what is left on its disk.
func (m *logMix) powerOff(h *logHost) *vfs.MemFS {
	m.net.PowerOff(h.index)
	synced := h.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * m.rng.IntN(2), RNG: m.rng})
	h.stopProducers()
	h.stopConsumers()
	h.store.Close()
	return synced
}

// powerCycle makes hosts lose their unsynced data.
func (m *logMix) powerCycle(victims ...int) {
	disks := make(map[int]*vfs.MemFS)
	for _, i := range victims {
		disks[i] = m.powerOff(m.hosts[i])
	}
	time.Sleep(time.Duration(m.rng.IntN(3000)) * time.Millisecond)
	for _, i := range victims {
		m.net.Restart(m.hosts[i].index)
		m.hosts[i] = m.boot(m.hosts[i].index, disks[i])
	}
}

func (m *logMix) awaitHealthy() {
	for _, h := range m.hosts {
		m.net.WaitUntil("three voters", func() error {
			for _, log := range []*logcheck.Log{h.Log, h.Bounded} {
				s := log.Status().Group
				if !s.Online || s.Voters != 3 || len(s.Members) != 3 || slices.ContainsFunc(s.Members, func(x groups.Member) bool { return !x.Reachable }) {
					return errors.New(s.String())
				}
			}
			return nil
		})
	}
}

func (m *logMix) fillDisk() {
	i := m.rng.IntN(3)
	m.hosts[i].full.on.Store(true)
	m.net.WaitFor("the failure of the group", func() bool { return m.hosts[i].Log.Status().Group.Failed != nil })
	m.powerCycle(i)
}

// flipByte damages the first host's copy of a part, so the other copies stay intact.
func (m *logMix) flipByte() {
	h := m.hosts[0]
	dir := fmt.Sprint("store/parts/", h.Log.Status().Group.Group, "/")
	var names []string
	for len(names) == 0 {
		time.Sleep(time.Second)
		names, _ = h.disk.List(dir)
	}
	path := dir + slices.Sorted(slices.Values(names))[m.rng.IntN(len(names))]
	content := readFile(m.t, h.disk, path)
	content[m.rng.IntN(len(content))] ^= 1
	writeFile(m.t, h.disk, path, content)
}

// replaceAll replaces each host as soon as the previous replacement votes. The first host comes last, so that its
// damaged parts are a source for the others.
func (m *logMix) replaceAll() {
	for i := range slices.Backward(m.hosts[:]) {
		m.powerOff(m.hosts[i])
		m.hosts[i] = m.addHost()
		m.awaitHealthy()
	}
}

// The log keeps its guarantees through network faults, power loss, full and damaged disks, and the replacement of all
// replicas.
func TestLogUnderFaults(t *testing.T) {
	tier.Need(t, tier.Long, "it simulates minutes of load")
	for run := range 5 {
		t.Run(strconv.Itoa(run), func(t *testing.T) {
			if !inSubprocess() {
				runInSubprocess(t)
				return
			}
			// A store with a failed disk blocks its goroutines forever, which synctest reports when the test has ended.
			defer func() {
				if r := recover(); r != nil && !strings.Contains(fmt.Sprint(r), "main bubble goroutine has exited") {
					panic(r)
				}
			}()
			simulated(t, runLogMix)
		})
	}
}

func runLogMix(t *testing.T, net *testnet.Sim) {
	m := &logMix{t: t, net: net, rng: rand.New(rand.NewPCG(net.Seed(), 0)), start: time.Now()}
	net.SetLinks(testnet.Link{Delay: 2 * time.Millisecond})
	for i := range m.hosts {
		m.hosts[i] = m.addHost()
	}
	defer func() {
		for _, h := range m.hosts {
			m.powerOff(h)
		}
	}()
	m.awaitHealthy()
	net.Play(t.Context(), net.RandomSchedule(40*time.Second))
	faults := []func(){func() { m.powerCycle(m.rng.IntN(3)) }, func() { m.powerCycle(0, 1, 2) }, m.fillDisk, m.flipByte}
	m.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for _, fault := range append(faults, m.replaceAll) {
		m.awaitHealthy()
		time.Sleep(time.Duration(m.rng.IntN(5000)) * time.Millisecond)
		fault()
	}
	for _, h := range m.hosts {
		h.stopProducers()
	}
	time.Sleep(time.Second) // appends that were in flight are applied
	for _, h := range m.hosts {
		var final []logcheck.Entry
		net.WaitUntil("the consumers", func() (err error) {
			final, err = h.Final(t.Context())
			return err
		})
		m.mu.Lock()
		events := m.events
		m.mu.Unlock()
		if violations := logcheck.Check(events, final); violations != nil || len(final) < 100 {
			t.Fatalf("node %d has %d items: %q", h.index, len(final), violations)
		}
		counts := logcheck.Counts(events)
		for _, kind := range []logcheck.Kind{logcheck.AppendedIf, logcheck.RejectedIf, logcheck.Full, logcheck.Trimmed} {
			if counts[string(kind)] == 0 {
				t.Fatalf("no item was %s: %v", kind, counts)
			}
		}
	}
}
