package discovery

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// One rule applies to all backoffs of this package: evidence that a peer is reachable again, or that this node's network has
// changed, ends the wait. The limits on concurrent dials still apply.

// A burst of networkChangeBurst new addresses of this node ends the backoffs, and then one per networkChangeInterval does.
const (
	networkChangeBurst    = 4
	networkChangeInterval = time.Minute
)

// endBackoffsOnConnect ends the backoffs of a peer that has connected.
func (d *Discovery) endBackoffsOnConnect(p PeerID) {
	ns := d.neighbors
	ns.mu.Lock()
	ns.core.Connected(p)
	ns.contacts.Connected(p)
	ns.addresses.Connected(p)
	ns.mu.Unlock()
	ns.wake()
}

// endBackoffsOnUpdate ends the backoffs of a peer that has returned, has restarted or has a new address. Contacts need no
// change, because they are not dialed while they are in the catalog.
func (d *Discovery) endBackoffsOnUpdate(out catalog.Outcome) {
	if out.Before == nil || out.After == nil {
		return
	}
	before, after := out.Before.Entry, out.After.Entry
	returned := out.WasLost && !out.Lost
	if !returned && after.Start == before.Start && !hasNewAddr(before.Addrs, after.Addrs) {
		return
	}
	d.prober.endBackoff(after.Peer)
	ns := d.neighbors
	ns.mu.Lock()
	ns.core.EndBackoff(after.Peer)
	ns.mu.Unlock()
	ns.wake()
}

// endAllBackoffs ends the backoffs of all peers after this node has gained an address, which includes a new relay.
func (d *Discovery) endAllBackoffs() {
	ns := d.neighbors
	if !ns.networkChanges.Allow() {
		return
	}
	d.prober.endBackoffs()
	ns.mu.Lock()
	ns.core.EndBackoffs()
	ns.contacts.EndBackoffs()
	ns.addresses.EndBackoffs()
	ns.mu.Unlock()
	ns.wake()
	chans.Signal(ns.networkChanged)
}

func hasNewAddr(before, after []string) bool {
	return slices.ContainsFunc(after, func(a string) bool { return !slices.Contains(before, a) })
}
