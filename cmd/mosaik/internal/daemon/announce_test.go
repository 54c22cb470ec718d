package daemon

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestPeerAddresses checks that addresses are printed as host:port, and only if other hosts can dial them.
func TestPeerAddresses(t *testing.T) {
	t.Parallel()
	got := peerAddresses([]string{
		"/ip4/127.0.0.1/tcp/4001", "/ip4/10.0.0.5/tcp/4001", "/ip4/10.0.0.5/udp/4001/quic-v1", "/ip6/fd00::5/tcp/4001", "/ip6/fd00::5/udp/7/quic-v1",
		"/dns/db1.example/tcp/31001", "/ip6zone/eth0/ip6/fe80::1/tcp/4001", "/ip6/fe80::1/tcp/4001", "/ip4/203.0.113.9/tcp/4001/p2p/x/p2p-circuit", "/odd",
	})
	if want := []string{"10.0.0.5", "fd00::5", "[fd00::5]:7", "db1.example:31001"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestAnnouncementWithoutRegistry checks that the announcement does not promise discovery by name if the registry is
// unusable.
func TestAnnouncementWithoutRegistry(t *testing.T) {
	t.Parallel()
	const by = "programs of this user find it by the network's name"
	found, missing := announcement{}.String(), announcement{registryErr: errors.New("no directory")}.String()
	if !strings.Contains(found, by) || strings.Contains(missing, by) || !strings.Contains(missing, "no directory") {
		t.Errorf("with a registry:\n%s\nwithout one:\n%s", found, missing)
	}
}
