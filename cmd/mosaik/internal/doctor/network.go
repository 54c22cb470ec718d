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
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

const (
	requestTimeout = 8 * time.Second // for one dial or request, including the DNS lookup
	maxClockSkew   = 30 * time.Second
)

// checkNetwork checks the nodes of the network, and whether this node can connect to them.
func (chk *checker) checkNetwork(ctx context.Context) []Result {
	var out []Result
	var wg sync.WaitGroup
	reached := make([][]Result, len(chk.contacts()))
	for i, c := range chk.contacts() {
		wg.Go(func() { reached[i] = chk.checkContact(ctx, c) })
	}
	var sources sourceChecks
	wg.Go(func() { sources = chk.checkSources(ctx) })
	_ = inspect.Settle(ctx, chk.net, chk.cfg.Wait, chk.cfg.ExtendWait) // The other checks may still find nodes.
	wg.Wait()
	own, responses := inspect.Ask(ctx, chk.net, requestTimeout)
	remote := slices.ContainsFunc(responses, func(n status.Node) bool {
		return !node.Of(chk.net).Agent.OnThisHost(mosaik.PeerAddr{ID: n.ID, Addrs: n.Addrs})
	})
	for _, r := range reached {
		out = append(out, r...)
	}
	out = append(append(out, chk.checkAdmission()...), chk.sourceResults(sources, remote)...)
	if len(own.Peers) == 0 {
		return append(out, chk.notFound(out))
	}
	return append(out, chk.checkNodes(own, responses, remote)...)
}

// contacts returns the addresses that the node was given.
func (chk *checker) contacts() []string {
	out := slices.Clone(chk.nodeConfig.Peers)
	for _, b := range chk.nodeConfig.Bootstrap {
		out = append(out, b.Addrs...)
	}
	return out
}

// checkContact resolves an address, and identifies the node at each resulting host over TCP and QUIC.
func (chk *checker) checkContact(ctx context.Context, address string) []Result {
	check := "peer " + address
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	sites, err := node.Of(chk.net).Host.Resolve(ctx, address)
	if err != nil {
		return []Result{{Problem, check, err.Error(), remedy(status.CodeContactUnresolved)}}
	}
	out := make([]Result, len(sites))
	var wg sync.WaitGroup
	for i, s := range sites {
		wg.Go(func() { out[i] = chk.checkSite(ctx, check, s) })
	}
	wg.Wait()
	return out
}

// checkSite identifies the node at one host.
func (chk *checker) checkSite(ctx context.Context, check string, s transport.Site) Result {
	errs := make(map[string]error)
	var peerID mosaik.PeerID
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, a := range s {
		wg.Go(func() {
			peer, err := node.Of(chk.net).Host.Identify(ctx, transport.Site{a})
			mu.Lock()
			defer mu.Unlock()
			errs[protocol(a)] = err
			if err == nil {
				peerID = peer
			}
		})
	}
	wg.Wait()
	where := inspect.Address(s)
	tcp, tried := errs["TCP"]
	quic, triedQUIC := errs["UDP"]
	switch {
	case !peerID.IsZero() && (!tried || tcp == nil) && (!triedQUIC || quic == nil):
		return Result{OK, check, fmt.Sprintf("node %s responds at %s", peerID.Short(), where), ""}
	case !peerID.IsZero() && quic != nil:
		return Result{Warning, check, fmt.Sprintf("node %s responds at %s over TCP, and not over UDP", peerID.Short(), where),
			fmt.Sprintf("Open the UDP port in all firewalls between the hosts, and allow packets of %d bytes. Until then, connections use TCP.", minMTU)}
	case !peerID.IsZero():
		return Result{Warning, check, fmt.Sprintf("node %s responds at %s over UDP, and not over TCP", peerID.Short(), where),
			"Open the TCP port in all firewalls between the hosts. Until then, connections use QUIC, which needs more CPU."}
	case platform.IsConnRefused(tcp):
		return Result{Problem, check, "nothing listens at " + where,
			remedy(status.CodeContactNotListening) + " Use the port that the node prints or logs."}
	case platform.IsUnreachable(tcp):
		return Result{Problem, check, "there is no route to " + where, "Check the routes of this host (ip route), and that the other host is up."}
	case tcp != nil && !errors.Is(tcp, context.DeadlineExceeded) && !isTimeout(tcp):
		return Result{Problem, check, "the program at " + where + " is not a mosaik node", "Give the address and the port of a node."}
	default:
		return Result{Problem, check, "no response from " + where,
			remedy(status.CodeUnreachable)}
	}
}

func isTimeout(err error) bool {
	t, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err)
	return ok && t.Timeout() || strings.Contains(err.Error(), "deadline") || strings.Contains(err.Error(), "timeout")
}

// protocol returns the transport protocol of a multiaddr, as a firewall names it.
func protocol(addr string) string {
	if strings.Contains(addr, "/udp/") {
		return "UDP"
	}
	return "TCP"
}

// identify returns the id of the node at a multiaddr, and reports whether a node has responded.
func (chk *checker) identify(ctx context.Context, addr string) (mosaik.PeerID, bool) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	peerID, err := node.Of(chk.net).Host.Identify(ctx, transport.Site{addr})
	return peerID, err == nil
}

// inOtherNetwork reports whether a peer rejects this node because it belongs to another network.
func (chk *checker) inOtherNetwork(ctx context.Context, peerID mosaik.PeerID, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := node.Of(chk.net).Host.Connect(ctx, mosaik.PeerAddr{ID: peerID, Addrs: []string{addr}})
	return link.CodeOf(err) == link.CodeDifferentNetwork
}

// checkAdmission checks the secret, and reports the contacts that reject this node or that it rejects.
func (chk *checker) checkAdmission() (out []Result) {
	s := chk.net.Discovery().Status()
	for _, c := range s.Contacts {
		if reason := c.Refusal(); reason != "" && !c.Known {
			out = append(out, Result{Problem, "admission", c.Problem(), remedy(c.ProblemCode())})
		}
	}
	secretNote := slices.Index(s.NoteCodes(), status.CodeSecretMismatch)
	switch secret := chk.nodeConfig.Secret; {
	case secret == "" && len(s.Strangers) > 0:
		out = append(out, Result{Problem, "secret", "there is none, but other nodes of this network have one", remedy(status.CodeSecretMismatch)})
	case len(s.Strangers) > 0 && len(out) == 0:
		out = append(out, Result{Problem, "secret", "it differs from the secret of " + humanize.Count(len(s.Strangers), "node") + " of this network",
			remedy(status.CodeSecretMismatch)})
	case len(s.Strangers) == 0 && secretNote >= 0: // This node does not dial the nodes that it has found.
		out = append(out, Result{Problem, "secret", s.Notes()[secretNote], remedy(status.CodeSecretMismatch)})
	case secret == "":
		out = append(out, Result{OK, "secret", "there is none: every program that knows the name and reaches a node can join", ""})
	case transport.SecretOptional(chk.nodeConfig.FormerSecrets):
		out = append(out, Result{Warning, "secret", "it is optional: every program that knows the name and reaches a node can join",
			"When all nodes have the secret, restart them without " + mosaik.SecretOptionalEnv + "."})
	case transport.IsShortSecret(secret):
		out = append(out, Result{Warning, "secret", fmt.Sprintf("it has %s, so it could be guessed, and works only on this host", humanize.Count(transport.SecretLen(secret), "character")),
			"Use a random secret (openssl rand -hex 32). MOSAIK_FORMER_SECRET lets you change it while the network runs."})
	case slices.ContainsFunc(chk.nodeConfig.FormerSecrets, transport.IsShortSecret):
		out = append(out, Result{Warning, "secret", "the former secret is short, so it could be guessed",
			"When all nodes have the new secret, restart them without " + mosaik.FormerSecretEnv + "."})
	default:
		out = append(out, Result{OK, "secret", "it is long enough", ""})
	}
	return out
}

// notFound returns the result for a network in which no node was found. An earlier result may explain that.
func (chk *checker) notFound(before []Result) Result {
	r := Result{Problem, "nodes", fmt.Sprintf("no node of network %q was found within %s", chk.cfg.Network, humanize.Duration(chk.cfg.Wait)), ""}
	switch {
	case slices.ContainsFunc(before, func(r Result) bool { return r.State == Problem }):
		r.Remedy = "Solve the problems above first."
	case len(chk.contacts()) == 0 && chk.nodeConfig.Reach == transport.ReachHost:
		r.Remedy = "Check the name, and that a program of this user runs on this host. For other hosts, use --reach lan --peer host:4001"
	default:
		r.Remedy = "Check the name, and that a node is running. Give the address of a node with --peer host:4001"
	}
	return r
}

// checkNodes evaluates the responses that [inspect.Ask] has returned. remote is true if a node on another host has
// responded.
func (chk *checker) checkNodes(own status.Node, responses []status.Node, remote bool) (out []Result) {
	unresponsive := make(map[mosaik.PeerID]string)
	for _, n := range own.Peers {
		if n.Problem != "" {
			unresponsive[n.ID] = n.Label()
			out = append(out, Result{Problem, "node " + n.Label(), n.Problem, unresponsiveRemedy(n)})
		}
	}
	groups := status.Merge(own.Peers, responses).Groups
	lags := diagnose.FindLags(groups)
	now := time.Now()
	for _, n := range responses {
		name := chk.net.Discovery().Describe(n.ID)
		if off := n.At.Sub(now); !n.At.IsZero() && off.Abs() > maxClockSkew {
			side := "behind"
			if off > 0 {
				side = "ahead of"
			}
			out = append(out, Result{Problem, "clocks", fmt.Sprintf("the clock of %s is %s %s this host's, so tickets may be rejected",
				name, humanize.Duration(off.Abs()), side), remedy(status.CodeClockSkew)})
		}
		for _, lost := range n.Peers { // A response lists only unreachable peers.
			if unresponsive[lost.ID] == "" && lost.ID != chk.net.ID() && !lost.Lost.IsZero() {
				out = append(out, Result{Problem, "node " + name, "it cannot reach " + lost.Label(),
					"Open the port for TCP and UDP between the two hosts: " + transport.Endpoints(lost.Addrs)})
			}
		}
		// A node that accepts no inbound connections repeats its Reach in a note.
		if chk.nodeConfig.Reach == transport.ReachInternet && n.Reach != "" && !slices.Contains(n.NoteCodes, status.CodeNoInbound) {
			out = append(out, reachResult(name, n.Reach))
		}
		for i, note := range n.Notes {
			if !lags.Covers(n.ID, note) {
				out = append(out, Result{Warning, "node " + name, note, chk.noteRemedy(diagnose.CodeAt(n.NoteCodes, i))})
			}
		}
	}
	out = slices.Concat(out, slowMembers(groups, lags), chk.checkGroups(groups))
	if len(responses) > 0 && !remote && chk.nodeConfig.Reach != transport.ReachHost {
		return append(out, Result{Warning, "nodes", humanize.Count(len(responses), "node") + " on this host responded, and none on another host", ""})
	}
	if !slices.ContainsFunc(out, func(r Result) bool { return r.State != OK }) {
		found := humanize.Count(len(responses), "node") + " responded"
		if len(responses) > 1 {
			found += ", and they can reach each other"
		}
		out = append(out, Result{OK, "nodes", found, ""})
	}
	return out
}

// reachResult reports how a node is reached. If the text ends with advice for relayed connections, that becomes the remedy.
func reachResult(name, reach string) Result {
	const advice = "For a direct path, "
	if found, action, ok := strings.Cut(reach, ". "+advice); ok {
		return Result{OK, "node " + name, found, advice + action + "."}
	}
	return Result{OK, "node " + name, reach, ""}
}

// unresponsiveRemedy returns the advice for a known node that has not reported its status.
func unresponsiveRemedy(n status.Peer) string {
	text := remedy(n.ProblemCode)
	if !diagnose.For(n.ProblemCode).Connectivity {
		return text
	}
	if at := transport.Endpoints(n.Addrs); at != "" {
		text += " The node listens at " + at + "."
	}
	if slices.ContainsFunc(n.Addrs, func(a string) bool { return strings.Contains(a, transport.RelaySuffix) }) {
		return text + " Its relays cannot reach it either."
	}
	return text + " It has no relay. If a NAT is in between, or if the hosts have no common network or IP version, " +
		"set reach internet and run one node that both hosts can dial."
}

// slowMembers warns about the members of online groups that are lagging, or whose disk or state machine hangs.
func slowMembers(groups []status.Group, lags diagnose.Lags) (out []Result) {
	for _, lag := range lags {
		out = append(out, Result{Warning, "node " + lag.Member.Label(), lag.Summary(), remedy(status.CodeMemberLagging)})
	}
	stalled := make(map[string]bool) // by node, because its groups share the disk
	for _, g := range groups {
		if !g.Online {
			continue
		}
		for i, note := range g.Notes {
			if code := diagnose.CodeAt(g.NoteCodes, i); code == status.CodeStateMachineSlow {
				out = append(out, Result{Warning, "group " + g.Label(), note, remedy(code)})
			}
		}
		for _, m := range g.Members {
			if m.Code == status.CodeDiskStalled && !stalled[m.Label()] {
				stalled[m.Label()] = true
				out = append(out, Result{Warning, "node " + m.Label(), m.Reason, remedy(m.Code)})
			}
		}
	}
	return out
}

// checkGroups reports the groups that are offline, have dropped writes, are in conflict or have no candidate.
// Results with the same remedy are adjacent.
func (chk *checker) checkGroups(groups []status.Group) (out []Result) {
	remedies := make(map[status.Code]string) // The text for one code covers all groups, and is too costly to build for each.
	for _, g := range groups {
		for i, note := range g.Notes {
			switch code := diagnose.CodeAt(g.NoteCodes, i); code {
			case status.CodeWritesDropped, status.CodeHistoryConflict, status.CodeNoCandidate:
				out = append(out, Result{Warning, "group " + g.Label(), note, remedy(code)})
			}
		}
		if g.Online || g.Replaced {
			continue
		}
		if remedies[g.Code] == "" {
			advice := diagnose.For(g.Code)
			if advice.Connectivity {
				advice.Action += " If the members are running, " + node.Of(chk.net).DiscoveryAdvice() + "."
				advice.Connectivity = false // The text would recommend this command.
			}
			remedies[g.Code] = advice.Text(chk.cfg.Network, groups...)
		}
		text := remedies[g.Code]
		for _, m := range g.Members {
			if m.Role == "failed" {
				text = "The group has failed on " + m.Label() + ". " + remedy(m.Code)
			}
		}
		out = append(out, Result{Problem, "group " + g.Label(), "it is offline: " + g.Reason, text})
	}
	slices.SortStableFunc(out, func(a, b Result) int { return strings.Compare(a.Remedy, b.Remedy) })
	return out
}
