package web

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/node"
)

const (
	// discoveryTimeout is how long after its start a node waits for peers before it reports a name as unknown.
	discoveryTimeout = 3 * time.Second
	// peerStatusTimeout limits each status request of requiredCredentials.
	peerStatusTimeout = time.Second
)

// names is the response to a request that lists collections, functions or streams.
type names struct {
	Names []string `json:"names"`
}

// advertised returns the sorted, distinct names that namesIn extracts from all peer entries, including the local entry.
func (s *server) advertised(namesIn func(discovery.PeerInfo) []string) []string {
	catalog := s.net.Discovery().Catalog()
	all := append([]string{}, namesIn(catalog.Local())...)
	for p := range catalog.Peers() {
		all = append(all, namesIn(p)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// seesGroups reports whether this node or any of its peers is a member of a group.
func (s *server) seesGroups() bool {
	catalog := s.net.Discovery().Catalog()
	for p := range catalog.Peers() {
		if len(p.Groups()) > 0 {
			return true
		}
	}
	return len(catalog.Local().Groups()) > 0
}

// missingName returns the error for a function or a stream that is not among the advertised names. A server that knows no
// names, no peers and no groups has probably started before the other nodes, so it reports an outage.
func (s *server) missingName(what, name string, names []string) error {
	for range s.net.Discovery().Catalog().Peers() {
		return unknownName(what, name, names)
	}
	if len(names) > 0 || s.seesGroups() {
		return unknownName(what, name, names)
	}
	return errorf(functions.Unavailable, "cannot find the %s %.80q: no other node is reachable", what, name)
}

// namesOf returns the names that p advertises for ids, skipping unnamed IDs.
func namesOf(p discovery.PeerInfo, ids []id.ID) (out []string) {
	for _, x := range ids {
		if name := p.NameOf(x); name != "" {
			out = append(out, name)
		}
	}
	return out
}

func streamsOf(p discovery.PeerInfo) []string { return namesOf(p, p.Streams()) }

func functionsOf(p discovery.PeerInfo) []string { return namesOf(p, p.Functions()) }

// namesAt returns the names of the collections of kind k that p has open.
func (k *kind) namesAt(p discovery.PeerInfo) (out []string) {
	for _, group := range namesOf(p, p.Groups()) {
		if name, ok := strings.CutPrefix(group, k.Name+" "); ok && name != metastore.MapName {
			out = append(out, name)
		}
	}
	return out
}

// requiredCredentials asks up to three members of a collection which credentials it requires, and returns a phrase such
// as "a secret". The result is empty if no credentials are required or no member responds.
func (s *server) requiredCredentials(ctx context.Context, k *kind, name string) string {
	queried := 0
	for p := range s.net.Discovery().Catalog().Peers() {
		if !slices.Contains(k.namesAt(p), name) {
			continue
		}
		queried++
		if queried > 3 {
			break
		}
		peerCtx, cancel := context.WithTimeout(ctx, peerStatusTimeout+s.allowance())
		st, err := s.net.StatusOf(peerCtx, p.ID())
		cancel()
		if err != nil {
			continue
		}
		for _, g := range st.Groups {
			switch c := g.Collection; {
			case c.Kind != k.Name || c.Name != name:
			case c.Secret && c.Tickets:
				return "a secret and a ticket"
			case c.Secret:
				return "a secret"
			case c.Tickets:
				return "a ticket"
			default:
				return ""
			}
		}
	}
	return ""
}

// listRoute returns the route that lists the collections of kind k.
func (k *kind) listRoute() *route {
	return &route{method: "GET", path: "api/" + k.path, summary: "List the " + k.path + " of the network", response: names{}, serve: func(ctx context.Context, c *call) (response, error) {
		defined, err := c.definedNames(ctx, k)
		if err != nil {
			return response{}, err
		}
		all := append(c.advertised(k.namesAt), slices.Concat(defined, c.unopenedNames(k))...)
		slices.Sort(all)
		return response{value: names{c.visible(k.Name, slices.Compact(all))}}, nil
	}}
}

// definedNames returns the run-time collections of kind k. It fails if the server cannot tell within definitionTimeout.
func (s *server) definedNames(ctx context.Context, k *kind) ([]string, error) {
	if s.meta == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, definitionTimeout+s.allowance())
	defer cancel()
	defined, err := s.meta.Names(ctx, k.Name)
	return defined, metastoreProblem(err)
}

// unopenedNames returns the collections of kind k that the node has stored, but has not opened since it started.
func (s *server) unopenedNames(k *kind) (out []string) {
	for _, g := range node.Of(s.net).UnjoinedGroups() {
		if name, ok := strings.CutPrefix(g.Name, k.Name+" "); ok && name != metastore.MapName {
			out = append(out, name)
		}
	}
	return out
}

// remainingDiscovery returns how much of discoveryTimeout is left. The result is negative once it has elapsed.
func (s *server) remainingDiscovery() time.Duration {
	return roundtrip.Remaining(s.net, s.net.Discovery().Catalog().Local().StartedAt(), discoveryTimeout)
}

// awaitDiscovery returns the result of check. Until discoveryTimeout has elapsed, it repeats a failed check whenever the
// catalog changes.
func (s *server) awaitDiscovery(ctx context.Context, check func() error) error {
	changed, stop := s.net.Discovery().Watch()
	defer stop()
	for {
		err := check()
		if err == nil {
			return nil
		}
		remaining := s.remainingDiscovery()
		if remaining <= 0 {
			return err
		}
		select {
		case <-changed:
		case <-time.After(remaining):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// unknownName returns the error for a collection, function or stream that no node has. The message lists the existing
// names or, if there are too many, the most similar names.
func unknownName(what, name string, names []string) error {
	p := errorf(functions.NotFound, "no node has a %s %.80q", what, name)
	p.redacted = p.Message
	if len(names) == 0 {
		p.Message += ": there are no " + what + "s"
		return p
	}
	if len(names) > jsoncollection.MaxListedNames {
		names = slices.Clone(names)
		slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(similarity(name, b), similarity(name, a)) })
	}
	p.Message += "; available: " + jsoncollection.ListNames(names)
	return p
}

// similarity scores a candidate for a mistyped name: the number of bytes in their common prefix and suffix, minus the
// number of other bytes in the candidate.
func similarity(name, candidate string) int {
	n, prefix, suffix := min(len(name), len(candidate)), 0, 0
	for prefix < n && name[prefix] == candidate[prefix] {
		prefix++
	}
	for prefix+suffix < n && name[len(name)-1-suffix] == candidate[len(candidate)-1-suffix] {
		suffix++
	}
	return 2*(prefix+suffix) - len(candidate)
}
