package main

import (
	"encoding/json"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/dhttest"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// runDHT runs "mosaik dht" with the loopback routers of d, so that no packet leaves the host.
func runDHT(t *testing.T, d *dhttest.DHT, args ...string) (string, error) {
	t.Helper()
	args = append([]string{"dht"}, args...)
	for _, r := range d.Routers() {
		args = append(args, "--router", r)
	}
	var out strings.Builder
	cmd := rootCommand()
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// TestDHTListsAnnouncements checks that the command lists the announced nodes and reports which of them belong to the
// network.
func TestDHTListsAnnouncements(t *testing.T) {
	tier.Need(t, tier.CI, "it takes many seconds")
	t.Parallel()
	ostest.NeedLoopbackSources(t)
	d, err := dhttest.New(12)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	open := func(name, nodeName string) *mosaik.Network {
		opened, err := mosaik.New(t.Context(), name, mosaik.WithName(nodeName), mosaik.WithoutRegistry(), func(c *node.Config) error {
			c.Sources = []agent.Source{dht.New(dht.Config{Network: id.Of("dht command"), Routers: d.Routers()})}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { opened.Close() })
		return opened
	}
	open("dht command", "member")
	open("another network", "stranger")                 // announces itself under the same DHT key
	blackhole, err := net.Listen("tcp4", "127.0.0.1:0") // never accepts connections
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { blackhole.Close() })
	dead := blackhole.Addr().(*net.TCPAddr).AddrPort()
	silentUDP, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(dead))
	if err != nil {
		t.Skip("the port is in use:", err)
	}
	t.Cleanup(func() { silentUDP.Close() })
	d.Announce(dht.Target(id.Of("dht command"), ""), dead)

	line := func(text string) *regexp.Regexp { return regexp.MustCompile(`(?m)^` + text + `$`) }
	var out string
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if out, err = runDHT(t, d, "dht command"); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out, "3 entries, 1 member") {
			break
		}
		if time.Since(start) > 30*time.Second {
			t.Fatalf("timed out waiting for the DHT entries:\n%s", out)
		}
	}
	for _, want := range []string{
		`member \([0-9a-f]{10}\) +127\.0\.0\.1:\d+ +8  member`,
		`[0-9a-f]{10} +127\.0\.0\.1:\d+ +8  other network`,
		`- +` + regexp.QuoteMeta(dead.String()) + ` +\d+  no answer`,
		`Other nodes find this host's announcements at 127\.0\.0\.1\.`,
	} {
		if !line(want).MatchString(out) {
			t.Errorf("no line %q in\n%s", want, out)
		}
	}

	out, err = runDHT(t, d, "--json", "--secret", "a secret of sufficient length", "dht command")
	var view struct {
		Answered int
		SeenAs   []string `json:"seen_as"`
		Entries  []any
	}
	if err == nil {
		err = json.Unmarshal([]byte(out), &view)
	}
	if err != nil || view.Answered == 0 || len(view.SeenAs) != 1 || view.Entries == nil || len(view.Entries) > 0 {
		t.Errorf("with a different secret: %v\n%s", err, out)
	}

	if _, err = runDHT(t, d, "--secret", "short", "dht command"); err == nil || !strings.Contains(err.Error(), "fewer than 16 characters") {
		t.Errorf("with a short secret: %v", err)
	}

	d.Close()
	if out, err := runDHT(t, d, "dht command"); err == nil || !strings.Contains(err.Error(), "no DHT node responds") {
		t.Errorf("without a DHT: %v\n%s", err, out)
	}
}
