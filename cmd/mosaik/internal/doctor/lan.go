package doctor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/mdns"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	lanTimeout = 2 * time.Second // for the first response on the LAN, which normally takes a tenth of this
	// lanDialTime is how long the node needs after that response to dial the announced addresses, and to report those that
	// do not respond.
	lanDialTime     = 2500 * time.Millisecond
	lanPollInterval = 50 * time.Millisecond
)

// lanCheck is the result of a Multicast DNS query.
type lanCheck struct {
	err         error    // why Multicast DNS does not work
	heard       bool     // a node on another host has announced itself
	unreachable []string // a clause for each announced address at which no node responds
	hint        string   // what to check if other nodes exist but none was heard
}

// checkLAN waits for announcements on the LAN, and finds those whose address does not respond.
func (chk *checker) checkLAN(ctx context.Context) *lanCheck {
	c := &lanCheck{heard: chk.awaitAnnouncement(ctx), hint: node.Of(chk.net).DiscoveryAdvice()}
	if c.heard {
		backoff.Sleep(ctx, lanDialTime)
	}
	s := chk.net.Discovery().Status()
	for _, w := range s.Ways {
		if w.Name == "lan" {
			c.err = w.Err
		}
	}
	suspects := slices.DeleteFunc(s.Unreachable, func(u discovery.UnreachableStatus) bool { return u.Way != "lan" })
	problems := make([]string, len(suspects))
	var wg sync.WaitGroup
	for i, u := range suspects {
		wg.Go(func() { // The node's own dial may still be in flight.
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			if _, err := node.Of(chk.net).Host.Identify(ctx, u.Addrs); err != nil {
				problems[i] = transport.DialProblem(transport.Endpoint(u.Addrs[0]), err)
			}
		})
	}
	wg.Wait()
	c.unreachable = slices.DeleteFunc(problems, func(s string) bool { return s == "" })
	return c
}

// awaitAnnouncement reports whether a node on another host announces itself within lanTimeout.
func (chk *checker) awaitAnnouncement(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lanTimeout)
	defer cancel()
	for !slices.ContainsFunc(chk.nodeConfig.Sources, func(s agent.Source) bool {
		l, ok := s.(*mdns.Source)
		return ok && l.Heard()
	}) {
		if !backoff.Sleep(ctx, lanPollInterval) {
			return false
		}
	}
	return true
}

// results evaluates the check. hasContacts is true if a node was reached at a configured address, and found is true if a
// node on another host was reached by another source.
func (c *lanCheck) results(hasContacts, found bool) (out []Result) {
	const check = "finding peers by lan"
	for _, problem := range c.unreachable {
		out = append(out, Result{Problem, check, "a node of this network announces itself by Multicast DNS, but " + problem,
			remedy(status.CodeLANPeerUnreachable)})
	}
	r := Result{OK, check, "no node on another host responds", ""}
	switch {
	case c.err != nil:
		r.State, r.Found = Warning, c.err.Error()
	case len(out) > 0:
		return out
	case c.heard:
		r.Found = "a node on another host responds"
	case hasContacts:
		r.Found += "; the configured addresses work without Multicast DNS"
	case found:
		r.Found += "; other nodes were found without Multicast DNS"
	default:
		r.State = Warning
	}
	if r.State != OK {
		r.Remedy = "If there are other nodes, " + c.hint + "."
	}
	return append(out, r)
}
