package command

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A second network on a machine does not get port 4001. Its node warns, with the remedy, since others with the address of the
// machine reach the first network there. A second node of the same network does not warn.
func TestTwoNodesOnOneMachine(t *testing.T) {
	t.Parallel()
	h := hosts(t, 1)[0]
	h.start("node", "first", "--reach", "lan", "--log", "error")
	if log := h.logged("contact reached", "node", "first", "--reach", "lan", "--peer", "127.0.0.1"); strings.Contains(log, "WARN") {
		t.Errorf("a second node of the network warns:\n%s", log)
	}
	log := h.logged("port 4001 is taken", "node", "second", "--reach", "lan", "--peer", "127.0.0.1")
	if !strings.Contains(log, `level=WARN msg="port 4001`) {
		t.Errorf("the node of another network does not warn:\n%s", log)
	}
}

// logged runs the command until its log has a text, and returns the log up to there.
func (h *host) logged(text string, args ...string) string {
	h.t.Helper()
	p := proctest.Start(h.t, h.command("mosaik", args...), h.enter(), proctest.MergeStderr())
	defer p.Kill()
	p.Expect(regexp.QuoteMeta(text))
	return p.Output()
}

// Behind a NAT a node asks the router for its ports, unless it is told not to.
func TestPortMapping(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"by default": nil, "switched off": {"--no-port-mapping"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := hosts(t, 2)
			outside, behind := all[0], all[1]
			if err := behind.net.Behind(behind.i, false); err != nil {
				tier.Unavailable(t, "%v", err)
			}
			address := outside.net.Addr(outside.i)
			for _, h := range all {
				h.env = append(h.env, "MOSAIK_DHT_ROUTERS="+address+":6881") // where no DHT node responds
			}
			packets, err := behind.net.Capture(behind.i)
			if err != nil {
				t.Fatal(err)
			}
			defer packets.Close()
			outside.start("node", "mapping", "--reach", "internet", "--log", "error")
			behind.start(append([]string{"node", "mapping", "--reach", "internet", "--log", "error", "--peer", address}, flags...)...)
			var out string
			for begun := time.Now(); !strings.Contains(out, "others reach this node through"); time.Sleep(100 * time.Millisecond) {
				if time.Since(begun) > 30*time.Second {
					t.Fatalf("the node has no relay:\n%s", out)
				}
				out, _ = behind.run("status", "mapping", "--json")
			}
			asked := strings.Contains(strings.Join(packets.Seen(), "\n"), ":5351")
			if asked != (flags == nil) {
				t.Errorf("asked the router: %v; packets: %q", asked, packets.Seen())
			}
		})
	}
}
