package command

import (
	"strings"
	"testing"
)

// TestNoPacketLeavesHostByDefault checks that no packet leaves the host unless a flag or variable allows it. It covers
// the command and, through the demo's workers, programs with default options.
func TestNoPacketLeavesHostByDefault(t *testing.T) {
	t.Parallel()
	h := hosts(t, 1)[0]
	capture, err := h.net.Capture(0)
	if err != nil {
		t.Fatal(err)
	}
	h.start("node", "quiet", "--in-memory", "--map", "m")
	for _, args := range [][]string{
		{"demo", "--plain", "--nodes", "3", "--load", "200ms"},
		{"map", "put", "quiet", "m", "k", "v"},
		{"peers", "quiet"},
		{"doctor", "quiet"},
	} {
		if out, err := h.run(args...); err != nil {
			t.Errorf("mosaik %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	capture.Close()
	if seen := capture.Seen(); len(seen) > 0 {
		t.Errorf("packets left the host:\n%s", strings.Join(seen, "\n"))
	}

	control, err := h.net.Capture(0) // control: the capture must see packets with --reach lan
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	h.start("node", "control", "--reach", "lan", "--log", "error")
	if !eventually(func() bool { return len(control.Seen()) > 0 }) {
		t.Error("with reach lan no packet was seen")
	}
	t.Log(control.Seen())
}
