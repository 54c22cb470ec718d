package monitor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/status"
)

// view is a state with what is needed to judge it.
type view struct {
	*State
	network string // as a shell takes it
	at      time.Time
	nodes   map[id.PeerID]*status.Peer
	answers []status.Node
	lives   map[id.PeerID]life
	called  map[string]int  // how many nodes and groups have a name
	silent  map[string]bool // nodes that do not answer, as others call them
	settled map[string]bool // nodes that have not just started, likewise
}

func newView(s *State, answers []status.Node) *view {
	v := &view{State: s, network: quote(cmp.Or(s.Name, s.ID.String())), at: s.At, answers: answers,
		nodes: make(map[id.PeerID]*status.Peer, len(s.Nodes)), called: make(map[string]int), silent: make(map[string]bool), settled: make(map[string]bool)}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		v.nodes[n.ID] = n
		v.called["node "+n.Name]++
		v.settled[n.Label()] = s.At.Sub(n.Started) >= 2*briefly
		if !n.Answered {
			v.silent[n.Label()] = true
		}
	}
	ids := make(map[id.ID]bool)
	for _, g := range s.Groups {
		if !ids[g.ID] {
			ids[g.ID] = true
			v.called["group "+g.Name]++
		}
	}
	return v
}

// quote returns a name as an argument in a shell.
func quote(name string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./:@", r)
	}
	if name != "" && strings.IndexFunc(name, func(r rune) bool { return !plain(r) }) < 0 {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

// node returns the name of a node, with the beginning of its id if others have the name too.
func (v *view) node(p id.PeerID, name string) string {
	if n := v.nodes[p]; n != nil {
		name = n.Name
	}
	if name == "" || v.called["node "+name] > 1 {
		return (&status.Peer{ID: p, Name: name}).Label()
	}
	return name
}

// group returns the name of a group, with the beginning of its id if others have the name too.
func (v *view) group(g *Group) string {
	if g.Name == "" || v.called["group "+g.Name] > 1 {
		return g.Label()
	}
	return g.Name
}

func aboutNode(p id.PeerID) string { return "nodes/" + p.String() }
func aboutStream(s id.ID) string   { return "streams/" + s.String() }
func aboutFunction(f id.ID) string { return "functions/" + f.String() }
func aboutGroup(g id.ID) string    { return "groups/" + g.String() }

// list names the first of several things, and counts the others.
func list(names []string) string {
	const shown = 3
	switch n := len(names); {
	case n <= 1:
		return strings.Join(names, "")
	case n <= shown:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	default:
		return strings.Join(names[:shown], ", ") + fmt.Sprintf(" and %s more", humanize.Number(n-shown))
	}
}
