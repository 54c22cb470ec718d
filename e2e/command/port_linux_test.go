package command

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestDefaultPortConflict starts a second node on a host whose port 4001 is in use. A node of a different network must
// log a warning, because peers that dial the host reach the first network. A node of the same network must not.
func TestDefaultPortConflict(t *testing.T) {
	t.Parallel()
	h := hosts(t, 1)[0]
	h.start("node", "first", "--reach", "lan", "--log", "error")
	if log := h.logUntil("contact reached", "node", "first", "--reach", "lan", "--peer", "127.0.0.1"); strings.Contains(log, "WARN") {
		t.Errorf("a second node of the network warns:\n%s", log)
	}
	log := h.logUntil("port 4001 is taken", "node", "second", "--reach", "lan", "--peer", "127.0.0.1")
	if !strings.Contains(log, `level=WARN msg="port 4001`) {
		t.Errorf("the node of another network does not warn:\n%s", log)
	}
}

// logUntil runs mosaik until its log contains text, and returns the log up to that point.
func (h *host) logUntil(text string, args ...string) string {
	h.t.Helper()
	p := proctest.Start(h.t, h.command("mosaik", args...), h.enter(), proctest.MergeStderr())
	defer p.Kill()
	p.Expect(regexp.QuoteMeta(text))
	return p.Output()
}

// TestPortMapping checks that a node behind a NAT requests port mappings unless --no-port-mapping is set.
func TestPortMapping(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"by default": nil, "disabled": {"--no-port-mapping"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := hosts(t, 2)
			public, private := all[0], all[1]
			if err := private.net.AddNAT(private.i, false); err != nil {
				tier.Unavailable(t, "%v", err)
			}
			address := public.net.Addr(public.i)
			for _, h := range all {
				h.env = append(h.env, "MOSAIK_DHT_ROUTERS="+address+":6881") // no DHT node listens there
			}
			packets, err := private.net.Capture(private.i)
			if err != nil {
				t.Fatal(err)
			}
			defer packets.Close()
			public.start("node", "mapping", "--reach", "internet", "--log", "error")
			private.start(append([]string{"node", "mapping", "--reach", "internet", "--log", "error", "--peer", address}, flags...)...)
			var out string
			for start := time.Now(); !strings.Contains(out, "others reach this node through"); time.Sleep(100 * time.Millisecond) {
				if time.Since(start) > 30*time.Second {
					t.Fatalf("the node has no relay:\n%s", out)
				}
				out, _ = private.run("status", "mapping", "--json")
			}
			requested := func() bool {
				return slices.ContainsFunc(packets.Seen(), func(packet string) bool { return strings.HasSuffix(packet, ":5351") })
			}
			if flags == nil && !eventually(requested) {
				t.Errorf("the node requested no port mapping; packets: %q", packets.Seen())
			}
			if flags != nil && requested() {
				t.Errorf("the node requested a port mapping; packets: %q", packets.Seen())
			}
		})
	}
}
