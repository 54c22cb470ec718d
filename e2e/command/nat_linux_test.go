package command

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestStatusOfNodesBehindNAT checks that "mosaik status" on a publicly reachable host sees nodes behind a NAT, without
// any flag.
func TestStatusOfNodesBehindNAT(t *testing.T) {
	t.Parallel()
	all := hosts(t, 3)
	for i := range all[1:] {
		if err := all[0].net.AddNAT(1+i, false); errors.Is(err, netlab.ErrNoNAT) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range all {
		h.start("node", "wan", "--in-memory", "--map", "stock", "--members", "3", "--reach", "internet", "--peer", h.net.Addr(0), "--log", "error")
	}
	var out string
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		var err error
		if out, err = all[0].run("status", "wan"); err == nil && strings.Contains(out, "3 nodes") && strings.Contains(out, "3 of 3") {
			return
		}
	}
	t.Errorf("not all nodes responded:\n%s", out)
}
