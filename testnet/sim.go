package testnet

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
)

// SeedEnv is the environment variable that sets the seed of simulated networks without a [Seed] option. Use it to
// replay a failure.
const SeedEnv = "MOSAIK_TESTNET_SEED"

// Sim is an in-memory [Net] that can inject network faults.
//
// Links behave like reliable connections over an unreliable network. A partition stalls traffic without an error, until
// it heals or the heartbeat timeout of 6 s closes the connection. Every fault is recorded with its time and printed if
// the test fails.
type Sim struct {
	*Net
	fabric *simnet.Fabric
	start  time.Time

	// mu guards the following fields.
	mu         sync.Mutex
	faults     []string     // log of the last maxFaults faults, oldest first
	poweredOff map[int]bool // nodes that are powered off
}

// maxFaults is the number of faults that are kept for the failure message.
const maxFaults = 1000

// Link is the quality of the direction from one node to another.
type Link struct {
	// Delay is the one-way delay.
	Delay time.Duration
	// Jitter is the maximum random addition to the delay. Data on one connection stays in order.
	Jitter time.Duration
	// Bandwidth is the rate in bytes per second. Zero means unlimited.
	Bandwidth int
	// Loss is the probability, from 0 to 1, that a packet is lost. As in TCP, a lost packet is retransmitted after
	// 200 ms, then 400 ms and so on, and delays the packets behind it.
	Loss float64
}

// defaultLink models a LAN.
var defaultLink = Link{Delay: time.Millisecond, Jitter: time.Millisecond / 2}

// Seed sets the seed of a simulated network, which determines identities, delays, losses and fault schedules. The
// default is the value of MOSAIK_TESTNET_SEED, or else a random seed. The seed is printed if the test fails.
func Seed(seed uint64) Option {
	return func(s *settings) { s.seed, s.simOnly = seed, "Seed" }
}

// Links sets the quality of all links of a simulated network. The default is 1 ms with up to 0.5 ms of jitter.
func Links(l Link) Option {
	return func(s *settings) { s.link, s.simOnly = &l, "Links" }
}

// Simulated returns an in-memory network of n nodes. They are regular nodes from mosaik.New with a simulated transport.
// They have not discovered each other yet; see [Net.DiscoverAll].
//
// To run in virtual time, call Simulated inside testing/synctest.Test and pass the T of the bubble. All nodes then run
// in that bubble. Outside a bubble, the network runs in real time.
func Simulated(t testing.TB, n int, opts ...Option) *Sim {
	t.Helper()
	seed := rand.Uint64()
	if text := os.Getenv(SeedEnv); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("testnet: environment variable %s: %v", SeedEnv, err)
		}
	}
	s := &Sim{Net: newNet(t, seed, opts), start: time.Now(), poweredOff: make(map[int]bool)}
	s.fabric = simnet.New(simnet.Options{Seed: s.settings.seed, Link: simnet.Link(s.baseLink())})
	s.baseOpts = append(s.baseOpts, func(c *node.Config) error {
		c.NewHost = s.fabric.NewHost
		c.OpenNetwork = true // no other host can connect to a simulated address
		return nil
	})
	s.failureDetails = s.describeFaults
	s.addNodes(n)
	return s
}

// Seed returns the seed of the network.
func (s *Sim) Seed() uint64 { return s.settings.seed }

// Partition splits the network, so that traffic between different groups stalls. Unlisted nodes, including nodes that
// are added later, form an additional group. Partition replaces any earlier partition.
//
//	net.Partition([]int{0, 1})           // {0, 1} and the rest
//	net.Partition([]int{0}, []int{1, 2}) // {0}, {1, 2} and the rest
func (s *Sim) Partition(groups ...[]int) {
	s.t.Helper()
	peers := make([][]id.PeerID, len(groups))
	for i, g := range groups {
		for _, node := range g {
			peers[i] = append(peers[i], s.peerID(node))
		}
	}
	s.record("partition %v", groups)
	s.fabric.Partition(peers...)
}

// Isolate stalls all traffic to and from the nodes, including the traffic between them.
func (s *Sim) Isolate(nodes ...int) {
	s.t.Helper()
	s.record("isolate %v", nodes)
	for _, i := range nodes {
		s.fabric.Isolate(s.peerID(i))
	}
}

// Cut creates a partial partition by stalling the traffic between two nodes in both directions. Other nodes still reach
// both.
func (s *Sim) Cut(a, b int) {
	s.t.Helper()
	s.record("cut %d and %d", a, b)
	s.fabric.Block(s.peerID(a), s.peerID(b))
	s.fabric.Block(s.peerID(b), s.peerID(a))
}

// CutOneWay creates an asymmetric partition by stalling the traffic from one node to another.
func (s *Sim) CutOneWay(from, to int) {
	s.t.Helper()
	s.record("cut %d to %d", from, to)
	s.fabric.Block(s.peerID(from), s.peerID(to))
}

// Mend reverts Cut and CutOneWay between two nodes.
func (s *Sim) Mend(a, b int) {
	s.t.Helper()
	s.record("mend %d and %d", a, b)
	s.fabric.Unblock(s.peerID(a), s.peerID(b))
	s.fabric.Unblock(s.peerID(b), s.peerID(a))
}

// Heal reverts all partitions, isolations and cuts. Stalled data is delivered on connections that are still open.
func (s *Sim) Heal() {
	s.record("heal")
	s.fabric.Heal()
}

// Reset immediately breaks the connections between two nodes. Both nodes notice it and may reconnect.
func (s *Sim) Reset(a, b int) {
	s.t.Helper()
	s.record("reset %d and %d", a, b)
	s.fabric.Reset(s.peerID(a), s.peerID(b))
}

// Pause approximates SIGSTOP. Until [Sim.Resume], the node sends and receives nothing, and its network reads and writes
// block. Goroutines that compute or wait for timers keep running.
func (s *Sim) Pause(i int) {
	s.t.Helper()
	s.record("pause %d", i)
	s.fabric.Pause(s.peerID(i))
}

// Resume reverts [Sim.Pause].
func (s *Sim) Resume(i int) {
	s.t.Helper()
	s.record("resume %d", i)
	s.fabric.Resume(s.peerID(i))
}

// PowerOff stops a node without breaking its connections. Its peers see only silence until [Sim.Restart] or [Sim.Heal].
func (s *Sim) PowerOff(i int) {
	s.t.Helper()
	s.record("power off %d", i)
	s.fabric.Isolate(s.peerID(i))
	s.Net.Kill(i)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.poweredOff[i] = true
}

// Kill calls [Net.Kill] and records the fault.
func (s *Sim) Kill(i int) {
	s.t.Helper()
	s.record("kill %d", i)
	s.Net.Kill(i)
}

// Close calls [Net.Close] and records the fault.
func (s *Sim) Close(i int) {
	s.t.Helper()
	s.record("close %d", i)
	s.Net.Close(i)
}

// Restart calls [Net.Restart] and records the restart. It also reverts [Sim.PowerOff].
func (s *Sim) Restart(i int) *mosaik.Network {
	s.t.Helper()
	s.record("restart %d", i)
	s.mu.Lock()
	off := s.poweredOff[i]
	delete(s.poweredOff, i)
	s.mu.Unlock()
	if off {
		s.fabric.Rejoin(s.peerID(i))
	}
	return s.Net.Restart(i)
}

// SetLinks changes the quality of all links.
func (s *Sim) SetLinks(l Link) {
	s.record("all links %+v", l)
	s.fabric.SetLinks(simnet.Link(l))
}

// SetLink changes the quality of the link between two nodes, in both directions.
func (s *Sim) SetLink(a, b int, l Link) {
	s.t.Helper()
	s.record("link %d and %d %+v", a, b, l)
	s.fabric.SetLink(s.peerID(a), s.peerID(b), simnet.Link(l))
	s.fabric.SetLink(s.peerID(b), s.peerID(a), simnet.Link(l))
}

// record logs a fault for the failure message.
func (s *Sim) record(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := fmt.Sprintf("  %v ", time.Since(s.start).Round(time.Millisecond)) + fmt.Sprintf(format, args...)
	if len(s.faults) == maxFaults {
		s.faults = slices.Delete(s.faults, 0, 1)
	}
	s.faults = append(s.faults, line)
}

func (s *Sim) describeFaults() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("seed %d (replay with %s=%d); now %v; faults:\n%s\n", s.settings.seed, SeedEnv, s.settings.seed,
		time.Since(s.start).Round(time.Millisecond), strings.Join(s.faults, "\n"))
}

// baseLink returns the quality of links without faults.
func (s *Sim) baseLink() Link {
	if l := s.settings.link; l != nil {
		return *l
	}
	return defaultLink
}
