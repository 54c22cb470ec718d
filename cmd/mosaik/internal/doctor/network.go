package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/platform"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/status"
)

const (
	askFor       = 8 * time.Second // bounds one question to an address, with looking it up
	clocksApart  = 30 * time.Second
	secretWanted = 16 // characters: less can be guessed by who has seen a handshake
)

// network looks at the nodes of the network, and at what keeps this one away from them.
func (p *patient) network(ctx context.Context) []Result {
	var out []Result
	var wait sync.WaitGroup
	reached := make([][]Result, len(p.contacts()))
	for i, c := range p.contacts() {
		wait.Go(func() { reached[i] = p.contact(ctx, c) })
	}
	var ways ways
	wait.Go(func() { ways = p.checkWays(ctx) })
	_ = inspect.Settle(ctx, p.net, p.cfg.Wait) // The other checks may still find nodes.
	wait.Wait()
	own, said := inspect.Ask(ctx, p.net, askFor)
	remote := slices.ContainsFunc(said, func(n status.Node) bool {
		return !node.Of(p.net).Agent.OnThisHost(mosaik.PeerAddr{ID: n.ID, Addrs: n.Addrs})
	})
	for _, r := range reached {
		out = append(out, r...)
	}
	out = append(append(out, p.admission()...), p.wayResults(ways, remote)...)
	if len(own.Peers) == 0 {
		return append(out, p.notFound(out))
	}
	return append(out, p.nodes(own, said, remote)...)
}

// contacts returns the addresses that the node was given.
func (p *patient) contacts() []string {
	out := slices.Clone(p.opened.Peers)
	for _, b := range p.opened.Bootstrap {
		out = append(out, b.Addrs...)
	}
	return out
}

// contact looks up an address, and asks over TCP and QUIC who is there.
func (p *patient) contact(ctx context.Context, address string) []Result {
	check := "peer " + address
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	sites, err := node.Of(p.net).Host.Resolve(ctx, address)
	if err != nil {
		return []Result{{Problem, check, err.Error(), "check the spelling, and that the name server of this machine (/etc/resolv.conf) has the name"}}
	}
	out := make([]Result, len(sites))
	var wait sync.WaitGroup
	for i, s := range sites {
		wait.Go(func() { out[i] = p.site(ctx, check, s) })
	}
	wait.Wait()
	return out
}

// site asks at one machine who is there.
func (p *patient) site(ctx context.Context, check string, s transport.Site) Result {
	errs := make(map[string]error)
	var who mosaik.PeerID
	var mu sync.Mutex
	var wait sync.WaitGroup
	for _, a := range s {
		wait.Go(func() {
			peer, err := node.Of(p.net).Host.Identify(ctx, transport.Site{a})
			mu.Lock()
			defer mu.Unlock()
			if errs[protocol(a)] = err; err == nil {
				who = peer
			}
		})
	}
	wait.Wait()
	where := inspect.Address(s)
	tcp, tried := errs["TCP"]
	quic, triedQUIC := errs["UDP"]
	switch {
	case !who.IsZero() && (!tried || tcp == nil) && (!triedQUIC || quic == nil):
		return Result{OK, check, fmt.Sprintf("node %s answers at %s", who.Short(), where), ""}
	case !who.IsZero() && quic != nil:
		return Result{Warning, check, fmt.Sprintf("node %s answers at %s over TCP, and not over UDP", who.Short(), where),
			fmt.Sprintf("open the UDP port in the firewalls of both machines and between them, and let packets of %d bytes pass; until then connections use TCP", mtuWanted)}
	case !who.IsZero():
		return Result{Warning, check, fmt.Sprintf("node %s answers at %s over UDP, and not over TCP", who.Short(), where),
			"open the TCP port in the firewalls of both machines and between them; until then connections use QUIC, which costs more"}
	case platform.IsConnRefused(tcp):
		return Result{Problem, check, "nothing listens at " + where,
			"start the node there, with reach lan (MOSAIK_REACH=lan), and give the port that it prints or logs"}
	case platform.IsUnreachable(tcp):
		return Result{Problem, check, "no route leads to " + where, "check the network of this machine (ip route), and that the other one is up"}
	case tcp != nil && !errors.Is(tcp, context.DeadlineExceeded) && !isTimeout(tcp):
		return Result{Problem, check, "what answers at " + where + " is no node of mosaik", "give the address and the port of a node"}
	default:
		return Result{Problem, check, "no answer from " + where,
			"check that the machine is up (ping), and open the port for TCP and UDP in its firewall and those between"}
	}
}

func isTimeout(err error) bool {
	t, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err)
	return ok && t.Timeout() || strings.Contains(err.Error(), "deadline") || strings.Contains(err.Error(), "timeout")
}

// protocol returns what a firewall calls the way of a multiaddr.
func protocol(addr string) string {
	if strings.Contains(addr, "/udp/") {
		return "UDP"
	}
	return "TCP"
}

// answers reports who answers at a multiaddr.
func (p *patient) answers(ctx context.Context, addr string) (mosaik.PeerID, bool) {
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	who, err := node.Of(p.net).Host.Identify(ctx, transport.Site{addr})
	return who, err == nil
}

// foreign reports whether a peer refuses this node because it is in another network.
func (p *patient) foreign(ctx context.Context, who mosaik.PeerID, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	err := node.Of(p.net).Host.Connect(ctx, mosaik.PeerAddr{ID: who, Addrs: []string{addr}})
	return link.CodeOf(err) == link.CodeDifferentNetwork
}

// admission looks at what decides who is in the network: its name, its secret, clocks and keys.
func (p *patient) admission() (out []Result) {
	s := p.net.Discovery().Status()
	for _, c := range s.Contacts {
		if why := c.Refusal(); why != "" && !c.Known {
			out = append(out, Result{Problem, "admission", c.Problem(), remedyOf(c)})
		}
	}
	switch secret := p.opened.Secret; {
	case len(s.Strangers) > 0 && len(out) == 0:
		out = append(out, Result{Problem, "secret", humanize.Count(len(s.Strangers), "node") + " of this network has another secret, or none",
			"set the same MOSAIK_SECRET for all nodes, or for none"})
	case secret == "":
		out = append(out, Result{OK, "secret", "there is none: every program that knows the name and reaches a node can join", ""})
	case transport.SecretOptional(p.opened.FormerSecrets):
		out = append(out, Result{Warning, "secret", "it is optional: every program that knows the name and reaches a node can join",
			"when all nodes have the secret, restart them without " + mosaik.SecretOptionalEnv})
	case len(secret) < secretWanted:
		out = append(out, Result{Warning, "secret", fmt.Sprintf("it has %d characters, and could be guessed", len(secret)),
			"take a random one (openssl rand -hex 32), and change it while the network runs with MOSAIK_FORMER_SECRET"})
	default:
		out = append(out, Result{OK, "secret", "it is long enough", ""})
	}
	return out
}

// remedyOf returns what to do about a contact that refuses this node, or that it refuses.
func remedyOf(c discovery.ContactStatus) string {
	switch link.CodeOf(c.Err) {
	case link.CodeBadProof:
		return "set the same MOSAIK_SECRET for all nodes, or for none"
	case link.CodeDifferentNetwork:
		return "names are compared letter by letter: use the same on both machines; if that one has nodes of several networks, give the port of the right one"
	case link.CodeIncompatibleVersion:
		return "update the older program"
	default:
		return "see the log of that node, and docs/monitoring.md for the reason"
	}
}

// notFound is the result when no node of the network was found. What was found before may be the reason.
func (p *patient) notFound(before []Result) Result {
	r := Result{Problem, "nodes", fmt.Sprintf("none of network %q was found within %s", p.cfg.Network, humanize.Span(p.cfg.Wait)), ""}
	switch {
	case slices.ContainsFunc(before, func(r Result) bool { return r.State == Problem }):
		r.Remedy = "solve the problems above first"
	case len(p.contacts()) == 0 && p.opened.Reach == transport.ReachHost:
		r.Remedy = "check the name, and that a program of this user runs on this machine; for other machines: --reach lan --peer host:4001"
	default:
		r.Remedy = "check the name, and that a node runs; give the address of one with --peer host:4001"
	}
	return r
}

// nodes judges what the nodes of the network see, as [inspect.Ask] returns it. remote says that a node on another host has
// responded.
func (p *patient) nodes(own status.Node, said []status.Node, remote bool) (out []Result) {
	silent := make(map[mosaik.PeerID]string)
	for _, n := range own.Peers {
		if n.Problem != "" {
			silent[n.ID] = n.Label()
			out = append(out, Result{Problem, "node " + n.Label(), n.Problem, silenceRemedy(n)})
		}
	}
	now := time.Now()
	for _, n := range said {
		who := p.net.Discovery().Describe(n.ID)
		if off := n.At.Sub(now); !n.At.IsZero() && off.Abs() > clocksApart {
			side := "behind"
			if off > 0 {
				side = "ahead of"
			}
			out = append(out, Result{Problem, "clocks", fmt.Sprintf("that of %s is %s %s this machine's, so that tickets may be refused",
				who, humanize.Span(off.Abs()), side), "run a time service on both, such as chronyd or systemd-timesyncd"})
		}
		for _, lost := range n.Peers { // those that it cannot reach
			if silent[lost.ID] == "" && lost.ID != p.net.ID() && !lost.Lost.IsZero() {
				out = append(out, Result{Problem, "node " + who, "it cannot reach " + lost.Label(),
					"open the port for TCP and UDP between the two machines: " + transport.Endpoints(lost.Addrs)})
			}
		}
		if p.opened.Reach == transport.ReachInternet && n.Reach != "" {
			r := Result{OK, "node " + who, n.Reach, ""}
			if strings.HasPrefix(n.Reach, "others cannot reach") { // it says what to do
				r.State = Warning
			}
			out = append(out, r)
		}
		for _, note := range n.Notes {
			out = append(out, Result{Warning, "node " + who, note, ""})
		}
	}
	out = append(out, p.groups(own, said)...)
	if len(said) > 0 && !remote && p.opened.Reach != transport.ReachHost {
		return append(out, Result{Warning, "nodes", humanize.Count(len(said), "node") + " on this host responded, and none on another host", ""})
	}
	if !slices.ContainsFunc(out, func(r Result) bool { return r.State != OK }) {
		found := humanize.Count(len(said), "node") + " answered"
		if len(said) > 1 {
			found += ", and see each other"
		}
		out = append(out, Result{OK, "nodes", found, ""})
	}
	return out
}

// silenceRemedy returns what to do about a known node that does not respond.
func silenceRemedy(n status.Peer) string {
	remedy := "check that its machine is up, and open its port for TCP and UDP to this machine"
	if at := transport.Endpoints(n.Addrs); at != "" {
		remedy += ": " + at
	}
	if slices.ContainsFunc(n.Addrs, func(a string) bool { return strings.Contains(a, transport.ThroughRelay) }) {
		return remedy + "; its relays do not reach it either"
	}
	return remedy + "; it has no relay, so if a NAT is in between or the hosts have no common network or IP version, " +
		"set reach internet and run one node that both can dial"
}

// groups looks for groups that take no commands: most often their members have not found each other.
func (p *patient) groups(own status.Node, said []status.Node) (out []Result) {
	for _, g := range status.Merge(own.Peers, said).Groups {
		if g.Online || g.Replaced {
			continue
		}
		remedy := "start the members that are missing; if they run, " + node.Of(p.net).Apart()
		for _, n := range said {
			if slices.ContainsFunc(n.Groups, func(o status.Group) bool { return o.ID == g.ID && o.Failed != "" }) {
				remedy = "see the log of " + n.Label() + ", and start that node again when the cause is gone"
			}
		}
		out = append(out, Result{Problem, "group " + g.Label(), "it takes no commands: " + g.Reason, remedy})
	}
	return out
}
