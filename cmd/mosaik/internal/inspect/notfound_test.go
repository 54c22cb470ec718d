package inspect

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// The hints depend on where the node has searched.
func TestSearchHints(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		reach      transport.Reach
		given      bool
		want, none string
	}{
		{transport.ReachHost, false, "--reach lan", "$MOSAIK_PEERS"},
		{transport.ReachHost, true, "$MOSAIK_PEERS", "Multicast"},
		{transport.ReachLAN, false, "UDP port 5353", "--reach lan"},
		{transport.ReachInternet, false, `"mosaik dht shop"`, "--reach lan"},
	} {
		if text := strings.Join(searchHints("shop", c.reach, true, c.given), "\n"); !strings.Contains(text, c.want) || strings.Contains(text, c.none) {
			t.Errorf("%v, %v: %s", c.reach, c.given, text)
		}
		if text := strings.Join(searchHints("shop", c.reach, false, c.given), "\n"); !strings.Contains(text, "Multicast DNS is turned off") || strings.Contains(text, "LAN") {
			t.Errorf("%v, %v, without mDNS: %s", c.reach, c.given, text)
		}
	}
}
