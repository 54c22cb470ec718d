package doctor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/rendezvous/mdns"
	"github.com/mosaik-go/mosaik/internal/transport"
)

const (
	lanFor = 2 * time.Second // for the first response on the LAN, which takes a tenth of that
	// lanDialFor is how long the node needs after that response to dial the announced addresses, and to report those that
	// do not respond.
	lanDialFor = 2500 * time.Millisecond
	lanTick    = 50 * time.Millisecond
)

// lanCheck is what Multicast DNS has found.
type lanCheck struct {
	err         error    // why it does not work
	heard       bool     // a node on another host has announced itself
	unreachable []string // a clause for each announced address at which no node responds
	apart       string   // what to check if there are other nodes and none was heard
}

// checkLAN waits for announcements on the LAN, and finds those whose address does not respond.
func (p *patient) checkLAN(ctx context.Context) *lanCheck {
	c := &lanCheck{heard: p.heard(ctx), apart: node.Of(p.net).Apart()}
	if c.heard {
		select {
		case <-time.After(lanDialFor):
		case <-ctx.Done():
		}
	}
	s := p.net.Discovery().Status()
	for _, w := range s.Ways {
		if w.Name == "lan" {
			c.err = w.Err
		}
	}
	suspects := slices.DeleteFunc(s.Unreachable, func(u discovery.UnreachableStatus) bool { return u.Way != "lan" })
	problems := make([]string, len(suspects))
	var wait sync.WaitGroup
	for i, u := range suspects {
		wait.Go(func() { // The node's own dial may still be in flight.
			ctx, cancel := context.WithTimeout(ctx, askFor)
			defer cancel()
			if _, err := node.Of(p.net).Host.Identify(ctx, u.Addrs); err != nil {
				problems[i] = transport.DialProblem(transport.Endpoint(u.Addrs[0]), err)
			}
		})
	}
	wait.Wait()
	c.unreachable = slices.DeleteFunc(problems, func(s string) bool { return s == "" })
	return c
}

// heard waits for the announcement of a node on another host.
func (p *patient) heard(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lanFor)
	defer cancel()
	for !slices.ContainsFunc(p.opened.Sources, func(s agent.Source) bool {
		l, ok := s.(*mdns.Source)
		return ok && l.Heard()
	}) {
		select {
		case <-time.After(lanTick):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// results judges the check. given says that a node was reached at a given address, and found that one on another host was
// reached although none had to be on the LAN.
func (c *lanCheck) results(given, found bool) (out []Result) {
	const check = "finding peers by lan"
	for _, problem := range c.unreachable {
		out = append(out, Result{Problem, check, "a node of this network announces itself by Multicast DNS, but " + problem,
			"open that port for TCP and UDP in the firewall of that host, which lets Multicast DNS pass and blocks the node"})
	}
	r := Result{OK, check, "no node on another machine answers", ""}
	switch {
	case c.err != nil:
		r.State, r.Found = Warning, c.err.Error()
	case len(out) > 0:
		return out
	case c.heard:
		r.Found = "a node on another machine answers"
	case given:
		r.Found += "; the given addresses do without it"
	case found:
		r.Found += "; other nodes were found without it"
	default:
		r.State = Warning
	}
	if r.State != OK {
		r.Remedy = "if there are others, " + c.apart
	}
	return append(out, r)
}
