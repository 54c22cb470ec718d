package doctor

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	dhtTimeout     = 20 * time.Second // for the lookup
	maxListedAddrs = 8                // addresses per result
)

// dhtCheck is the result of a DHT lookup.
type dhtCheck struct {
	err             error        // why the lookup failed
	asked, answered int          // numbers of DHT nodes
	own             []netip.Addr // public addresses of this host
	entries         []dhtEntry
}

// dhtEntry is an announced address, and the result of dialing it.
type dhtEntry struct {
	addr      string // a multiaddr; of the relay if the node is reached through one
	responded bool   // a node of any network has responded
	err       error  // nil if that node is a member
}

// checkDHT looks up the network in the DHT and dials the entries. The node then knows the members among them, even if its own
// lookup has not finished.
func (chk *checker) checkDHT(ctx context.Context) *dhtCheck {
	lookup, cancel := context.WithTimeout(ctx, dhtTimeout)
	defer cancel()
	view, err := dht.Inspect(lookup, dht.Config{
		Network: chk.nodeConfig.Network, Secret: chk.nodeConfig.Secret, Former: chk.nodeConfig.FormerSecrets, Routers: chk.nodeConfig.DHTRouters,
	})
	entries := slices.DeleteFunc(view.Entries, func(e dht.Entry) bool { return len(e.Addrs) == 0 })
	c := &dhtCheck{err, view.Queried, view.Responded, view.Echo, make([]dhtEntry, len(entries))}
	var wg sync.WaitGroup
	for i, e := range entries {
		wg.Go(func() { c.entries[i] = chk.dial(ctx, e.PeerAddr) })
	}
	wg.Wait()
	return c
}

// dial connects to an entry of the DHT, which has no identity unless the node is reached through a relay.
func (chk *checker) dial(ctx context.Context, to mosaik.PeerAddr) dhtEntry {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	e := dhtEntry{addr: to.Addrs[0]}
	if to.ID.IsZero() {
		if to.ID, e.err = node.Of(chk.net).Host.Identify(ctx, to.Addrs); e.err != nil {
			return e
		}
		e.responded = true
	}
	e.err = chk.net.Discovery().SyncWith(ctx, to)
	return e
}

// results evaluates the check. remote is true if a node on another host has responded, which reduces a failure to a
// warning.
func (c *dhtCheck) results(remote bool) []Result {
	const check = "finding peers by dht"
	openUDP := remedy(status.CodeDHTUnreachable)
	failed := Problem
	if remote {
		failed = Warning
	}
	if c.err != nil {
		found := strings.ReplaceAll(c.err.Error(), "\n", "; ")
		if _, ok := errors.AsType[*net.DNSError](c.err); ok {
			return []Result{{failed, check, found, remedy(status.CodeDHTUnresolved)}}
		}
		if errors.Is(c.err, context.DeadlineExceeded) {
			found = "no DHT node responds within " + humanize.Duration(dhtTimeout)
		}
		return []Result{{failed, check, found, openUDP}}
	}
	out := []Result{{OK, check, humanize.Number(c.answered) + " of " + humanize.Count(c.asked, "DHT node") + " responded", ""}}
	if len(c.own) == 0 {
		out[0].State, out[0].Remedy = Warning, openUDP
		out[0].Found += ", but other nodes do not find this host's announcements"
	}
	if problems := c.unreachable(); len(problems) > 0 {
		out = append(out, Result{failed, check, "the DHT lists nodes of this network, but none on another host can be reached: " + strings.Join(problems, "; "),
			remedy(status.CodeDHTPeerUnreachable)})
	}
	return out
}

// unreachable returns a clause for each announced address of another host that does not respond. It returns nothing if a member
// on another host responds, because nodes behind a NAT can then join through that member.
func (c *dhtCheck) unreachable() (problems []string) {
	for _, e := range c.entries {
		problem := transport.DialProblem(transport.Endpoint(e.addr), e.err)
		if strings.Contains(e.addr, transport.RelaySuffix) {
			problem = "a node behind the relay " + transport.Endpoint(e.addr) + " does not respond"
		}
		switch {
		case slices.Contains(c.own, transport.IPOf(e.addr)): // Many routers do not let a host dial its own public address.
		case e.err == nil:
			return nil
		case !e.responded && len(problems) < maxListedAddrs && !slices.Contains(problems, problem):
			problems = append(problems, problem)
		}
	}
	return problems
}
