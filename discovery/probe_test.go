package discovery

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// probingHost publishes a relay address, hides its connections from the prober, and counts the calls of Connect.
type probingHost struct {
	transport.Host
	connects atomic.Int32
	protects atomic.Bool // meshTag has been set
}

func (h *probingHost) Addr() PeerAddr {
	a := h.Host.Addr()
	a.Addrs = append(slices.Clone(a.Addrs), "/memory/999"+transport.RelaySuffix)
	return a
}

func (*probingHost) Peers() []PeerID { return nil }

func (h *probingHost) Connections() []transport.Connection {
	conns := h.Host.Connections()
	for i := range conns {
		conns[i].Relay = PeerID{1}
	}
	return conns
}

func (h *probingHost) Protect(p PeerID, tag string) {
	h.protects.CompareAndSwap(false, tag == meshTag)
	h.Host.Protect(p, tag)
}

func (h *probingHost) Connect(ctx context.Context, a PeerAddr) error {
	h.connects.Add(1)
	return h.Host.Connect(ctx, a)
}

// In a large network, peers behind a relay get all probes only for MaxRTT or if they may be down.
func TestProbesSpareRelays(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, c := range map[string]struct {
		peers, want int
		maxRTT      time.Duration
	}{
		"small":  {maxConnsForProbe, 4, 0},
		"large":  {maxConnsForProbe + 1, 1, 0},
		"MaxRTT": {maxConnsForProbe + 1, 4, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				var hosts []*probingHost
				nodes := w.nodes(c.peers+1, nodeOptions{
					MaxRTT: c.maxRTT, RTTProbeInterval: time.Hour, SwapInterval: time.Hour,
					wrap: func(h transport.Host) transport.Host {
						hosts = append(hosts, &probingHost{Host: h})
						return hosts[len(hosts)-1]
					},
				})
				time.Sleep(2*sampleInterval + time.Second)
				for _, n := range nodes[1:] {
					nodeAgent{nodes[0].Discovery}.ObserveRTT(n.self, time.Millisecond)
				}
				hosts[0].connects.Store(0)
				nodes[0].prober.probe()
				if got := int(hosts[0].connects.Load()); got != c.want {
					t.Errorf("%d probes of measured peers, want %d", got, c.want)
				}
				if got := hosts[0].protects.Load(); got != (name == "small") {
					t.Errorf("relayed connections are protected: %t", got)
				}
				if name == "large" {
					nodes[1].kill()
					time.Sleep(70 * time.Second)
					if !nodes[0].prober.needsProbe(nodes[1].self) {
						t.Error("a silent peer is not probed")
					}
					nodes[0].store.markLost(nodes[1].self, 0)
					if !nodes[0].prober.fullMesh() {
						t.Error("a lost peer counts toward the size of the network")
					}
				}
			})
		})
	}
}

// fullRelayHost reports a full relay of its own, and another that has rejected it.
type fullRelayHost struct{ transport.Host }

func (fullRelayHost) Reachability() transport.Reachability {
	return transport.Reachability{Reach: transport.ReachInternet, Known: true, FullRelay: PeerID{1}, NearRelayLimits: []string{"250 of 256 reservations"}}
}

func TestStatusReportsRelayLimits(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		s := w.start(nodeOptions{wrap: func(h transport.Host) transport.Host { return fullRelayHost{h} }}).Discovery.Status()
		if !slices.Contains(s.NoteCodes(), status.CodeRelayNearLimit) || !containsAll(s.String(), "250 of 256 reservations", "has no free reservation") {
			t.Errorf("the status has the codes %v:\n%s", s.NoteCodes(), s)
		}
	})
}
