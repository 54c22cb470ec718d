package remote

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	maxEarlyLinks = 8
	// maxCatalogWait limits the time for which a node without a catalog opens early links.
	maxCatalogWait = 10 * time.Second
	// earlyLinkTime is how long an early link stays open without a session after the catalog has arrived.
	earlyLinkTime = time.Second
)

// openEarlyLinks opens links to the first peers of a new node while it waits for their catalog. That saves a round trip
// if one of them turns out to be a member. A link without sessions carries only nonces.
func (d *Dialer) openEarlyLinks() {
	catalogChanged, stopCatalog := d.node.Disc.Watch()
	defer stopCatalog()
	peersChanged := make(chan struct{}, 1)
	stopPeers := d.node.Host.Watch(func(transport.Event) { chans.Signal(peersChanged) })
	defer stopPeers()
	ctx, cancel := context.WithTimeout(d.ctx, maxCatalogWait)
	defer cancel()
	links := make(map[id.PeerID]*clientLink)
	for d.node.Disc.Catalog().Len() == 0 && ctx.Err() == nil {
		for _, peer := range d.node.Host.Peers() {
			if links[peer] == nil && len(links) < maxEarlyLinks {
				links[peer] = d.acquire(peer)
			}
		}
		select {
		case <-catalogChanged:
		case <-peersChanged:
		case <-ctx.Done():
		}
	}
	if len(links) > 0 {
		backoff.Sleep(d.ctx, earlyLinkTime)
	}
	for _, l := range links {
		l.release()
	}
}
