package doctor

import (
	"context"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/discovery"
)

// sourceChecks holds the checks of the discovery sources. A field is nil if the node does not use that source.
type sourceChecks struct {
	lan *lanCheck
	dht *dhtCheck
}

// checkSources checks the LAN and DHT discovery sources.
func (chk *checker) checkSources(ctx context.Context) (out sourceChecks) {
	var wg sync.WaitGroup
	for _, w := range chk.net.Discovery().Status().Ways {
		switch w.Name {
		case "lan":
			wg.Go(func() { out.lan = chk.checkLAN(ctx) })
		case "dht":
			wg.Go(func() { out.dht = chk.checkDHT(ctx) })
		}
	}
	wg.Wait()
	return out
}

// sourceResults evaluates the checks of the sources. remote is true if a node on another host has responded.
func (chk *checker) sourceResults(w sourceChecks, remote bool) (out []Result) {
	if w.lan != nil {
		hasContacts := slices.ContainsFunc(chk.net.Discovery().Status().Contacts, func(c discovery.ContactStatus) bool { return c.Known && c.Address != "" })
		out = w.lan.results(hasContacts, w.dht != nil && remote)
	}
	if w.dht != nil {
		out = append(out, w.dht.results(remote)...)
	}
	return out
}
