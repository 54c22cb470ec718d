package monitor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// view is a state with the indexes that are needed to find its faults.
type view struct {
	*State
	network       string // the name of the network, or its id
	at            time.Time
	nodes         map[id.PeerID]*status.Peer
	responses     []status.Node
	histories     map[id.PeerID]nodeHistory
	removedVoters map[id.ID]int // by group: its former voters that have a finding of their own; set by unresponsiveNodes
	backlogs      map[id.ID]backlog
	groups        []status.Group // the groups of State, as status.Merge has returned them
	incidents     diagnose.Incidents
	nameCount     map[string]int  // the number of nodes and groups with each name
	unresponsive  map[string]bool // by label: the node does not respond
	settled       map[string]bool // by label: the node is past its grace period after starting

	adviceText map[diagnose.Advice]string // cached, because a text can cover all groups
}

func newView(s *State, responses []status.Node) *view {
	v := &view{State: s, network: cmp.Or(s.Name, s.ID.String()), at: s.At, responses: responses,
		nodes: make(map[id.PeerID]*status.Peer, len(s.Nodes)), nameCount: make(map[string]int), unresponsive: make(map[string]bool), settled: make(map[string]bool)}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		v.nodes[n.ID] = n
		v.nameCount["node "+n.Name]++
		v.settled[n.Label()] = s.At.Sub(n.Started) >= 2*shortGrace
		if !n.Answered {
			v.unresponsive[n.Label()] = true
		}
	}
	ids := make(map[id.ID]bool)
	v.groups = s.plainGroups()
	for _, g := range s.Groups {
		if !ids[g.ID] {
			ids[g.ID] = true
			v.nameCount["group "+g.Name]++
		}
	}
	v.adviceText = make(map[diagnose.Advice]string)
	v.incidents = diagnose.FindIncidents(v.groups)
	return v
}

// setCause sets the cause of a finding, and the advice for it.
func (v *view) setCause(f *finding, code status.Code, reason string) {
	v.setCollectionCause(f, code, reason, status.Collection{}, nil)
}

// setCollectionCause is like setCause for a finding about a collection. consumer is the affected consumer of a log, or nil.
func (v *view) setCollectionCause(f *finding, code status.Code, reason string, c status.Collection, consumer *status.LogConsumer) {
	advice := diagnose.ForReason(code, reason).About(c, consumer)
	if v.adviceText[advice] == "" {
		v.adviceText[advice] = advice.Text(v.network, v.groups...)
	}
	f.Code, f.Why, f.Todo = code, reason, v.adviceText[advice]
}

// nodeName returns the display name of a node. It includes the short id if the name is not unique.
func (v *view) nodeName(p id.PeerID, name string) string {
	if n := v.nodes[p]; n != nil {
		name = n.Name
	}
	if name == "" || v.nameCount["node "+name] > 1 {
		return (&status.Peer{ID: p, Name: name}).Label()
	}
	return name
}

// groupName returns the display name of a group. It includes the short id if the name is not unique.
func (v *view) groupName(g *Group) string {
	if g.Name == "" || v.nameCount["group "+g.Name] > 1 {
		return g.Label()
	}
	return g.Name
}

func aboutNode(p id.PeerID) string { return "nodes/" + p.String() }
func aboutStream(s id.ID) string   { return "streams/" + s.String() }
func aboutFunction(f id.ID) string { return "functions/" + f.String() }
func aboutGroup(g id.ID) string    { return "groups/" + g.String() }

// joinNames lists the first three names and counts the rest.
func joinNames(names []string) string {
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
