//go:build unix

package rolling

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// maxStall is the longest stall of a process that must cause no loss. After a longer one, the transport may close a
// duplicate connection that has missed a heartbeat, or a consumer may subscribe too late for a producer's first items.
const maxStall = 500 * time.Millisecond

// With SIGTERM, only the endless call fails, and running consumers miss no item.
func TestTerminate(t *testing.T) {
	d := replaceAll(t, terminate)
	if stalls := d.events(stalled); len(stalls) > 0 {
		t.Logf("errors and gaps are allowed, because the host stalled a process for %d ms", stalls[0].N)
		return
	}
	for _, e := range d.events(returned) {
		if e.Err != "" && e.Call.Responses != endless {
			t.Errorf("call %s failed: %s", e.Call.ID, e.Err)
		}
	}
	for _, p := range slices.Concat(d.servers, d.gateways) {
		for _, e := range p.events(missed, closed) {
			if e.Err != "" {
				t.Errorf("%s reported a loss: %s", p.name, e.Err)
			}
		}
	}
}

// With SIGKILL, each loss is an error or a gap.
func TestKill(t *testing.T) { replaceAll(t, (*process).Kill) }

func terminate(p *process) {
	p.Signal(syscall.SIGTERM)
	p.Finish()
}

// replaceAll starts the service, and replaces first the servers and then the gateways with processes that have new
// identities. It checks the guarantees that do not depend on how a process stops.
func replaceAll(t *testing.T, stop func(*process)) *deployment {
	tier.Need(t, tier.CI, "it runs ten processes in real time")
	t.Parallel()
	d := &deployment{t: t}
	for range numGateways {
		d.startGateway()
	}
	for range numServers {
		d.startServer()
	}
	d.awaitLoad()
	d.await("the endless call runs", func() bool {
		return slices.ContainsFunc(d.events(ran), func(e event) bool { return e.Call.Responses == endless })
	})
	replace := func(old []*process, start func()) {
		for _, p := range old {
			begin := time.Now()
			stop(p)
			stopTime := time.Since(begin)
			start()
			d.awaitLoad()
			t.Logf("%s stopped after %v, and was replaced after %v", p.name, stopTime, time.Since(begin))
		}
	}
	replace(d.servers, d.startServer)
	d.awaitItems(d.servers)
	d.await("the endless call returns", func() bool {
		return slices.ContainsFunc(d.events(returned), func(e event) bool { return e.Call.Responses == endless })
	})
	replace(d.gateways, d.startGateway)
	d.awaitItems(d.currentServers())
	for _, server := range d.currentServers() {
		d.checkMap(server)
	}
	d.checkCalls()
	d.checkItems()
	return d
}
