//go:build unix

package rolling

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

const pollInterval = 100 * time.Millisecond

// process is a server or a gateway, with the events that it has reported.
type process struct {
	*proctest.Process
	name            string
	earlierGateways []*process // the gateways that were ready before this process started

	mu  sync.Mutex // guards log
	log []event
}

// events returns the events of the given kinds so far, in order.
func (p *process) events(kinds ...kind) (events []event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.log {
		if slices.Contains(kinds, e.Kind) {
			events = append(events, e)
		}
	}
	return events
}

func (p *process) count(k kind) int { return len(p.events(k)) }

// id returns the identity of a process that has become ready.
func (p *process) id() mosaik.PeerID { return p.events(started)[0].Peer }

// deployment holds all processes of one test, including those that have exited, in the order of their start.
type deployment struct {
	t                 *testing.T
	servers, gateways []*process
}

func (d *deployment) startServer() {
	d.servers = append(d.servers, d.start("server", len(d.servers)+1))
}
func (d *deployment) startGateway() {
	d.gateways = append(d.gateways, d.start("gateway", len(d.gateways)+1))
}

func (d *deployment) start(role string, number int) *process {
	p := &process{name: fmt.Sprint(role, number)}
	for _, gateway := range d.gateways {
		if gateway.count(ready) > 0 {
			p.earlierGateways = append(p.earlierGateways, gateway)
		}
	}
	cmd := proctest.Self(childRole+"="+role, childName+"="+p.name, childNetwork+"="+d.t.Name())
	p.Process = proctest.Start(d.t, cmd, proctest.OnLine(func(line string) {
		var e event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			d.t.Errorf("%s printed %q: %v", p.name, line, err)
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.log = append(p.log, e)
	}))
	return p
}

func (d *deployment) currentServers() []*process  { return d.servers[len(d.servers)-numServers:] }
func (d *deployment) currentGateways() []*process { return d.gateways[len(d.gateways)-numGateways:] }

// events returns the events of one kind from all processes.
func (d *deployment) events(k kind) (events []event) {
	for _, p := range slices.Concat(d.servers, d.gateways) {
		events = append(events, p.events(k)...)
	}
	return events
}

// await waits for a condition, and stops the test if it times out.
func (d *deployment) await(what string, condition func() bool) {
	d.t.Helper()
	for start := time.Now(); !condition(); time.Sleep(pollInterval) {
		if time.Since(start) > proctest.Timeout {
			d.t.Fatal("timed out waiting until", what)
		}
	}
}

// awaitLoad waits until all current processes are ready, each has handled a call, and each gateway has had further
// successful orders.
func (d *deployment) awaitLoad() {
	d.t.Helper()
	for _, p := range slices.Concat(d.currentServers(), d.currentGateways()) {
		d.await(p.name+" is ready", func() bool { return p.count(ready) > 0 })
		d.await(p.name+" handles a call", func() bool { return p.count(ran) > 0 })
	}
	for _, p := range d.currentGateways() {
		before := p.count(returned)
		d.await("the orders of "+p.name+" succeed", func() bool {
			return len(successfulOrders(p.events(returned)[before:])) >= 20
		})
	}
}

// successfulOrders removes the results of failed and streaming calls.
func successfulOrders(results []event) []event {
	return slices.DeleteFunc(results, func(e event) bool { return e.Err != "" || e.Call.Responses != unary })
}
