//go:build linux

package wan

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	role := os.Getenv(roleEnv)
	if role == "" {
		os.Setenv("MOSAIK_OPEN", "on") // the hosts are in private namespaces
		os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
	}
	if err := runNode(context.Background(), role); err != nil {
		log.Fatal(err)
	}
}

// lab is a network of three sites, whose nodes use one transport.
type lab struct {
	t          *testing.T
	wan        *netlab.WAN
	link       netlab.Quality
	addrFormat string // formats an IP address and a port as a multiaddr
	peers      []string
}

// eachTransport runs a test on TCP and on QUIC.
func eachTransport(t *testing.T, link netlab.Quality, test func(*lab)) {
	tier.Need(t, tier.Long, "it takes up to a minute, and the emulated links need an idle host")
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	for name, format := range map[string]string{"tcp": "/ip4/%s/tcp/%d", "quic": "/ip4/%s/udp/%d/quic-v1"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wan, err := netlab.NewWAN(3, link)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(wan.Close)
			test(&lab{t: t, wan: wan, link: link, addrFormat: format})
		})
	}
}

// process controls a node.
type process struct {
	*proctest.Process
	t *testing.T
}

func (l *lab) start(site int, role string) process {
	ip, port := l.wan.Addr(site), 4001+len(l.peers)
	cmd := proctest.Self(roleEnv+"="+role, listenEnv+"="+fmt.Sprintf(l.addrFormat, ip, port), peersEnv+"="+strings.Join(l.peers, ","))
	l.peers = append(l.peers, fmt.Sprintf("%s:%d", ip, port))
	inside := proctest.Via(func(start func() error) error { return l.wan.Inside(site, start) })
	return process{proctest.Start(l.t, cmd, inside), l.t}
}

// startVoters starts the leader at site 0 and two followers at the given sites. It returns the first two nodes.
func (l *lab) startVoters(second, third int) (leader, follower process) {
	leader = l.start(0, roleLeader)
	follower = l.start(second, roleVoter)
	l.start(third, roleVoter)
	leader.run("await leadership")
	return leader, follower
}

// run executes a command and returns its duration. It stops the test if the command fails.
func (p process) run(command string) time.Duration {
	p.t.Helper()
	start := time.Now()
	p.Send(command)
	if match := p.Expect("^" + command + ": (.*)"); match[1] != "ok" {
		p.t.Fatal(match[0])
	}
	return time.Since(start).Round(time.Millisecond)
}
