//go:build linux

package lan

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// nodeEnv is the environment variable that makes the test binary run as a node. It holds a nodeSpec in JSON.
const nodeEnv = "MOSAIK_LAN_TEST_NODE"

// nodeSpec configures a node.
type nodeSpec struct {
	Network   string
	Secret    string   `json:",omitempty"`
	Optional  bool     `json:",omitempty"` // the secret is optional
	Former    string   `json:",omitempty"`
	Peers     []string `json:",omitempty"`
	Advertise string   `json:",omitempty"`
	NoMDNS    bool     `json:",omitempty"`
	Internet  bool     `json:",omitempty"` // reach Internet, without the DHT
}

// report is the state that a node prints every 50 ms.
type report struct {
	ID    string
	Known []string // peers in its catalog
	// Peers holds the peers that responded to a status request within the last 300 ms. Each value lists the addresses
	// of this node and of the peer at the time of the request.
	Peers map[string]string
	Addrs []string // addresses in the node's peer entry
	Notes []string
}

// nodeMain runs a node until stdin is closed, and returns the exit code.
func nodeMain(text string) int {
	if err := runNode(text); err != nil {
		fmt.Fprintln(os.Stderr, "node:", err)
		return 1
	}
	return 0
}

func runNode(text string) error {
	var s nodeSpec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	opts := []mosaik.Option{mosaik.WithReach(mosaik.LAN), mosaik.WithoutRegistry(), mosaik.WithPeers(s.Peers...)}
	if s.Optional {
		opts = append(opts, mosaik.WithSecretOptional())
	}
	if s.Secret != "" {
		opts = append(opts, mosaik.WithSecret(s.Secret))
	}
	if s.Former != "" {
		opts = append(opts, mosaik.WithFormerSecret(s.Former))
	}
	if s.Advertise != "" {
		opts = append(opts, mosaik.WithAdvertise(s.Advertise))
	}
	if s.Internet {
		opts = append(opts, mosaik.WithReach(mosaik.Internet), mosaik.WithoutDHT())
	}
	if s.NoMDNS {
		opts = append(opts, mosaik.WithoutMDNS())
	}
	net, err := mosaik.New(context.Background(), s.Network, opts...)
	if err != nil {
		return err
	}
	defer net.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	var mu sync.Mutex
	responded := make(map[string]time.Time)
	where := make(map[string]string)
	inFlight := make(map[string]bool)
	out := json.NewEncoder(os.Stdout)
	for ctx.Err() == nil {
		r := report{ID: net.ID().String(), Notes: net.Discovery().Status().Notes(), Addrs: net.Discovery().Me().Addr().Addrs, Peers: make(map[string]string)}
		mu.Lock()
		for p := range net.Discovery().Catalog().All() {
			name := p.ID().String()
			if name == r.ID {
				continue
			}
			r.Known = append(r.Known, name)
			if time.Since(responded[name]) < 300*time.Millisecond {
				r.Peers[name] = where[name]
			}
			if inFlight[name] {
				continue
			}
			inFlight[name] = true
			at := fmt.Sprint(r.Addrs, p.Addr().Addrs)
			go func() {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				_, err := net.StatusOf(ctx, p.ID())
				mu.Lock()
				defer mu.Unlock()
				inFlight[name] = false
				if err == nil {
					responded[name], where[name] = time.Now(), at
				}
			}()
		}
		mu.Unlock()
		if err := out.Encode(r); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

// node is the process of a node.
type node struct {
	t       *testing.T
	spec    nodeSpec
	process *proctest.Process
	killed  bool

	mu     sync.Mutex
	latest report // guarded by mu
}

// hosts is a set of network namespaces.
type hosts interface {
	Inside(i int, do func() error) error
}

// start starts a node on a host. The node is stopped when the test finishes.
func start(t *testing.T, on hosts, host int, s nodeSpec) *node {
	t.Helper()
	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, spec: s}
	n.process = proctest.Start(t, proctest.Self(nodeEnv+"="+string(text)),
		proctest.Via(func(start func() error) error { return on.Inside(host, start) }),
		proctest.OnLine(func(line string) {
			var r report
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Errorf("a node printed %q", line)
			}
			n.mu.Lock()
			defer n.mu.Unlock()
			n.latest = r
		}))
	t.Cleanup(n.stop)
	return n
}

// stop shuts the node down gracefully, unless it was killed.
func (n *node) stop() {
	if !n.killed {
		n.process.CloseInput()
		n.process.Finish()
	}
}

func (n *node) kill() {
	n.killed = true
	n.process.Kill()
}

func (n *node) report() report {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.latest
}

// await waits until the node's report satisfies cond, and returns the elapsed time.
func (n *node) await(timeout time.Duration, what string, cond func(report) bool) time.Duration {
	n.t.Helper()
	startTime := time.Now()
	for !cond(n.report()) {
		if time.Since(startTime) > timeout {
			n.t.Fatalf("timed out after %v waiting until %s; last report: %+v", timeout, what, n.report())
		}
		time.Sleep(5 * time.Millisecond)
	}
	return time.Since(startTime)
}

// ready waits until a node has started and returns its identity.
func (n *node) ready() string {
	n.t.Helper()
	n.await(20*time.Second, "the node runs", func(r report) bool { return r.ID != "" })
	return n.report().ID
}

// hasNote returns a condition that holds if a note contains text.
func hasNote(text string) func(report) bool {
	return func(r report) bool { return strings.Contains(strings.Join(r.Notes, "\n"), text) }
}

// reaches returns a condition that holds if exactly count peers respond.
func reaches(count int) func(report) bool {
	return func(r report) bool { return len(r.Peers) == count }
}

// reachesFrom returns a condition that holds if exactly count peers respond while addr is an address of the node or of
// that peer.
func reachesFrom(addr string, count int) func(report) bool {
	return func(r report) bool {
		n := 0
		for _, at := range r.Peers {
			if strings.Contains(at, "/"+addr+"/") {
				n++
			}
		}
		return n == count
	}
}

// newSwitch connects hosts and gives them the addresses 10.0.0.1/24, 10.0.0.2/24 and so on.
func newSwitch(t *testing.T, hosts int) *netlab.Switch {
	t.Helper()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	s, err := netlab.NewSwitch(hosts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	for i := range hosts {
		if err := s.IP(i, fmt.Sprintf("addr add 10.0.0.%d/24 dev eth0", i+1)); err != nil {
			t.Fatal(err)
		}
	}
	return s
}
