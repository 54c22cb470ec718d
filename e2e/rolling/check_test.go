//go:build unix

package rolling

import (
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// checkCalls checks that no call ran twice, and that each result agrees with what the handlers did.
func (d *deployment) checkCalls() {
	runs := make(map[call]int)
	for _, e := range d.events(ran) {
		runs[e.Call]++
		if runs[e.Call] == 2 {
			d.t.Errorf("call %s ran more than once", e.Call.ID)
		}
	}
	results, failed := d.events(returned), 0
	for _, e := range results {
		switch {
		case e.NotBegun && runs[e.Call] > 0:
			d.t.Errorf("call %s ran, but returned: %s", e.Call.ID, e.Err)
		case e.Err != "":
			failed++
		case e.N != e.Call.Responses:
			d.t.Errorf("call %s returned %d of %d responses without an error", e.Call.ID, e.N, e.Call.Responses)
		}
	}
	d.t.Logf("%d of %d calls failed; consumers got %d items and %d gaps",
		failed, len(results), len(d.events(received)), len(d.events(missed)))
}

// checkMap checks that a running server's map has every successful order, and no order twice.
func (d *deployment) checkMap(server *process) {
	orders := successfulOrders(d.events(returned))
	server.CloseInput()
	d.await(server.name+" reports its map", func() bool { return server.count(ready) > 1 })
	found := make(map[call]bool)
	for _, e := range server.events(stored) {
		found[e.Call] = true
		if e.N != 1 {
			d.t.Errorf("the map of %s counts order %s %d times", server.name, e.Call.ID, e.N)
		}
	}
	lost := slices.DeleteFunc(orders, func(e event) bool { return found[e.Call] })
	if len(lost) > 0 {
		d.t.Errorf("the map of %s lacks %d successful orders, such as %s", server.name, len(lost), lost[0].Call.ID)
	}
}

// position is a consumer's position in the items of one producer.
type position struct {
	next    int  // number of the next item
	inexact bool // whether the next item may have a higher number
}

// replay returns the position of gateway in the items of server. It also returns an error for the first item that was
// out of order or followed an unreported loss.
func replay(gateway, server *process) (at position, err error) {
	at.inexact = !slices.Contains(server.earlierGateways, gateway)
	producer := server.id()
	for _, e := range gateway.events(received, missed) {
		switch {
		case e.Peer != producer:
		case e.Kind == received:
			if err == nil && (e.N < at.next || e.N > at.next && !at.inexact) {
				err = fmt.Errorf("%s received item %d of %s, want item %d", gateway.name, e.N, server.name, at.next)
			}
			at = position{next: e.N + 1}
		case e.Exact:
			at.next += e.N
		default:
			at.inexact = true
		}
	}
	return at, err
}

// checkItems checks that each consumer received each producer's items in order, with a gap for every loss.
func (d *deployment) checkItems() {
	for _, gateway := range d.gateways {
		for _, server := range d.servers {
			if _, err := replay(gateway, server); err != nil {
				d.t.Error(err)
			}
		}
	}
}

// awaitItems waits until the current gateways have an item or a gap for everything that the servers have sent so far.
// The items of a killed server must end with an inexact gap, because a consumer cannot know how many were queued.
func (d *deployment) awaitItems(servers []*process) {
	d.t.Helper()
	for _, server := range servers {
		total := server.count(sent)
		killed := chans.Ready(server.Exited()) && server.count(closed) == 0
		for _, gateway := range d.currentGateways() {
			d.await(gateway.name+" has the last item or gap of "+server.name, func() bool {
				at, _ := replay(gateway, server) // checkItems reports the error.
				return at.next > 0 && at.inexact || !killed && at.next >= total
			})
		}
	}
}
