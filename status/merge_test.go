package status

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/id"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	a, b, c   = id.PeerID{0xa}, id.PeerID{0xb}, id.PeerID{0xc}
	nodeNames = map[id.PeerID]string{a: "alpha", b: "beta", c: "gamma"}
	orders    = id.ID{1}
)

// report returns the status of a node that sees the group "orders" with the given members.
func report(reporter id.PeerID, g Group, members ...id.PeerID) Node {
	g.ID, g.Name = orders, "orders"
	for _, m := range members {
		g.Members = append(g.Members, Member{ID: m, Name: nodeNames[m], Voter: true, Reachable: true})
	}
	g.Voters = len(members)
	return Node{ID: reporter, Name: nodeNames[reporter], Groups: []Group{g}}
}

func onlineGroup(role string, by id.PeerID, applied uint64) Group {
	return Group{Role: role, Online: true, Leader: by, History: "h1", Term: 3, Applied: applied}
}

// A group that has removed a lost voter has a note until it has the expected number again.
func TestMergeNotesMissingVoters(t *testing.T) {
	t.Parallel()
	g := onlineGroup("leader", a, 1)
	for expected, want := range map[int]string{0: "", 1: "", 3: "the group has 1 of 3 expected voters: start 2 more members"} {
		g.VotersExpected = expected
		if got := strings.Join(Merge([]Peer{{ID: a}}, []Node{report(a, g, a)}).Groups[0].Notes, "; "); got != want {
			t.Errorf("with %d expected voters the notes are %q, want %q", expected, got, want)
		}
	}
}

// Further nodes cannot join a run-time collection while its definition is offline.
func TestMergeNotesOfflineMetastore(t *testing.T) {
	t.Parallel()
	g := onlineGroup("leader", a, 1)
	g.VotersExpected, g.Collection.Kind = 3, "map"
	for online, want := range map[bool]string{false: "bring map mosaik.meta online", true: "start 2 more members"} {
		n := report(a, g, a)
		n.Groups = append(n.Groups, Group{ID: id.ID{9}, Name: "map mosaik.meta", Online: online})
		var notes []string
		for _, merged := range Merge([]Peer{{ID: a}}, []Node{n}).Groups {
			notes = append(notes, merged.Notes...)
		}
		if got := strings.Join(notes, "; "); !strings.Contains(got, want) {
			t.Errorf("the notes are %q, want %q", got, want)
		}
	}
}

func TestDeclaredCollectionNeedsNoMetastore(t *testing.T) {
	t.Parallel()
	g := onlineGroup("leader", a, 1)
	g.VotersExpected, g.Collection.Kind = 3, "map"
	storage := Node{ID: b, Groups: []Group{{ID: id.ID{9}, Name: "map mosaik.meta"}}}
	merged := Merge([]Peer{{ID: a}, {ID: b}}, []Node{report(a, g, a), storage}).Groups
	if got := strings.Join(merged[1].Notes, "; "); !strings.Contains(got, "start 2 more members") {
		t.Errorf("the notes are %q", got)
	}
}

func TestMergeNotesDroppedWritesOnce(t *testing.T) {
	t.Parallel()
	loser := onlineGroup("follower", a, 1)
	loser.Notes, loser.NoteCodes = []string{"a merge has dropped 151 acknowledged writes"}, []Code{CodeWritesDropped}
	reports := []Node{report(a, onlineGroup("leader", a, 1), a, b, c), report(b, loser, a, b, c), report(c, loser, a, b, c)}
	if got := Merge([]Peer{{ID: a}, {ID: b}, {ID: c}}, reports).Groups[0].Notes; len(got) != 1 {
		t.Errorf("the notes are %q, want one", got)
	}
}

// A queue holds jobs if any member knows that.
func TestMergeHoldsJobs(t *testing.T) {
	t.Parallel()
	for _, want := range []bool{false, true} {
		leader, follower := onlineGroup("leader", a, 1), onlineGroup("follower", a, 1)
		leader.Collection.Kind, follower.Collection.Kind, follower.Collection.Jobs.HoldsJobs = "queue", "queue", want
		merged := Merge([]Peer{{ID: a}, {ID: b}}, []Node{report(a, leader, a, b), report(b, follower, a, b)})
		if got := merged.Groups[0].Collection.Jobs.HoldsJobs; got != want {
			t.Errorf("HoldsJobs is %v, and the follower reports %v", got, want)
		}
	}
}

func TestMergeNotesEachConflictOnce(t *testing.T) {
	t.Parallel()
	withRival := func(role, rival string) Group {
		g := onlineGroup(role, a, 1)
		g.Notes, g.NoteCodes = []string{"history conflict: this history, h1, does not merge with " + rival}, []Code{CodeHistoryConflict}
		return g
	}
	reports := []Node{report(a, withRival("leader", "h2 on x; h2 is 5s old"), a, b, c),
		report(b, withRival("follower", "h2 on y; h2 is 6s old"), a, b, c), report(c, withRival("follower", "h3 on z"), a, b, c)}
	if got := Merge([]Peer{{ID: a}, {ID: b}, {ID: c}}, reports).Groups[0].Notes; len(got) != 2 {
		t.Errorf("the notes are %q, want one for each rival", got)
	}
}

// Each member has its own copy, and the leader may have been a member of the losing history.
func TestMergeNamesHostOfSavedCopy(t *testing.T) {
	t.Parallel()
	withCopy := func(role, path string) Group {
		g := onlineGroup(role, a, 1)
		g.Notes, g.NoteCodes = []string{"a merge has dropped 2 acknowledged writes; the state is in " + path}, []Code{CodeWritesDropped}
		return g
	}
	reports := []Node{report(a, withCopy("leader", "/a"), a, b, c), report(b, withCopy("follower", "/b"), a, b, c), report(c, onlineGroup("follower", a, 1), a, b, c)}
	want := reports[0].Label() + ": " + reports[0].Groups[0].Notes[0]
	if got := Merge([]Peer{{ID: a}, {ID: b}, {ID: c}}, reports).Groups[0].Notes; len(got) != 1 || got[0] != want {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}

func TestMergeGroups(t *testing.T) {
	t.Parallel()
	here := []Peer{{ID: a, Name: "alpha"}, {ID: b, Name: "beta"}, {ID: c, Name: "gamma", Problem: "it cannot be reached"}}
	offline := Group{Role: "follower", History: "h1", Term: 3, Applied: 7, Reason: "no quorum: 1 of 3 voters reachable"}
	for name, x := range map[string]struct {
		responses []Node
		online    []bool   // of each group, in order
		members   []string // of the first group: name, role, commands behind
		notes     []string // of the first group
	}{
		"healthy": {
			[]Node{report(b, onlineGroup("follower", a, 8), a, b, c), report(a, onlineGroup("leader", a, 10), a, b, c), report(c, onlineGroup("follower", a, 12), a, b, c)},
			[]bool{true}, []string{"alpha leader 0", "beta follower 2", "gamma follower 0"}, nil,
		},
		"a member does not respond": {
			[]Node{report(b, onlineGroup("follower", a, 10), a, b, c), report(a, onlineGroup("leader", a, 10), a, b, c)},
			[]bool{true}, []string{"alpha leader 0", "beta follower 0", "gamma  0"}, []string{"gamma (0c00000000) is connected to other members, but does not respond to this node: it cannot be reached"},
		},
		"quorum loss": {
			[]Node{report(b, offline, a, b, c)},
			[]bool{false}, []string{"alpha  0", "beta follower 0", "gamma  0"},
			[]string{"alpha (0a00000000) is connected to other members, but does not respond to this node: ", "gamma (0c00000000) is connected to other members, but does not respond to this node: it cannot be reached"},
		},
		"a member is partitioned": {
			[]Node{report(b, offline, a, b, c), report(a, onlineGroup("leader", a, 10), a, b, c), report(c, onlineGroup("follower", a, 10), a, b, c)},
			[]bool{true}, []string{"alpha leader 0", "beta follower 3", "gamma follower 0"},
			[]string{"beta (0b00000000) is offline: no quorum: 1 of 3 voters reachable"},
		},
		"stale leader": {
			[]Node{report(b, Group{Role: "leader", Online: true, Leader: b, History: "h1", Term: 2, Applied: 50}, a, b, c), report(a, onlineGroup("leader", a, 10), a, b, c), report(c, onlineGroup("follower", a, 10), a, b, c)},
			[]bool{true}, []string{"alpha leader 0", "beta leader 0", "gamma follower 0"},
			[]string{"beta (0b00000000) still acts as the leader of the earlier term 2"},
		},
		"a member is joining": {
			[]Node{report(b, Group{Role: "joining", Reason: "joining: waiting for the leader"}), report(a, onlineGroup("leader", a, 10), a)},
			[]bool{true}, []string{"alpha leader 0", "beta joining 10"}, []string{"beta (0b00000000) is offline: joining: waiting for the leader"},
		},
		"a state machine has failed": {
			[]Node{report(b, Group{Role: "joining", History: "h1", Failed: "panic at command 7"}, a, b), report(a, onlineGroup("leader", a, 10), a, b)},
			[]bool{true}, []string{"alpha leader 0", "beta failed 10"}, []string{"beta (0b00000000) is offline: panic at command 7"},
		},
		"two histories": {
			[]Node{report(b, Group{Role: "leader", Online: true, Leader: b, History: "h2", Term: 1, Applied: 1}, b), report(a, onlineGroup("leader", a, 10), a)},
			[]bool{true, true}, []string{"alpha leader 0"}, []string{"the group has 2 histories, whose members have not met or are merging; this one is h1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			net := Merge(here, x.responses)
			var online []bool
			for _, g := range net.Groups {
				online = append(online, g.Online)
			}
			if !reflect.DeepEqual(online, x.online) {
				t.Fatalf("online %v, want %v", online, x.online)
			}
			g := net.Groups[0]
			var members []string
			for _, m := range g.Members {
				members = append(members, fmt.Sprintf("%s %s %d", m.Name, m.Role, m.Behind))
			}
			if !reflect.DeepEqual(members, x.members) {
				t.Errorf("members\n%q, want\n%q", members, x.members)
			}
			if len(g.NoteCodes) != len(g.Notes) || slices.Contains(g.NoteCodes, "") {
				t.Errorf("notes %q have the codes %q, want one code each", g.Notes, g.NoteCodes)
			}
			if len(g.Notes) != len(x.notes) || len(x.notes) > 0 && !reflect.DeepEqual(g.Notes, x.notes) {
				t.Errorf("notes\n%q, want\n%q", g.Notes, x.notes)
			}
		})
	}
}

// Merge marks the nodes that have responded, sorts groups with problems first, and does not modify its input.
func TestMergeOrder(t *testing.T) {
	t.Parallel()
	lost := []Peer{{ID: b, Name: "beta", Lost: time.Unix(1, 0)}, {ID: c, Name: "gamma", Lost: time.Unix(1, 0)}}
	one := Node{ID: a, Known: 1, Version: "v1", Peers: lost, Groups: []Group{
		{ID: id.ID{1}, Name: "a well", Online: true, Role: "leader"},
		{ID: id.ID{2}, Name: "b offline", Role: "follower"},
		{ID: id.ID{3}, Name: "c noted", Online: true, Role: "leader", Notes: []string{"slow"}},
	}, Streams: []Stream{{Name: "prices", Node: a}}, Notes: []string{"the clock differs"}}
	two := Node{ID: b, Streams: []Stream{{Name: "prices", Node: b, Producer: true}, {Name: "alerts", Node: b}}}
	nodes := []Peer{{ID: b, Name: "beta"}, {ID: a, Name: "alpha"}, {ID: c, Name: "gamma", Problem: "timeout"}}
	before, _ := json.Marshal([]any{nodes, one, two})
	net := Merge(nodes, []Node{one, two})
	if after, _ := json.Marshal([]any{nodes, one, two}); string(after) != string(before) {
		t.Errorf("the input was changed to\n%s", after)
	}
	var got []string
	for _, n := range net.Nodes {
		got = append(got, n.Name, n.Problem, strings.Join(n.Notes, ";"))
	}
	for _, g := range net.Groups {
		got = append(got, g.Name)
	}
	for _, s := range net.Streams {
		got = append(got, s.Name+" of "+s.Node.Short())
	}
	want := []string{
		"alpha", "", "the clock differs;cannot reach beta (0b00000000)", "beta", "", "", "gamma", "timeout", "",
		"b offline", "c noted", "a well",
		"alerts of 0b00000000", "prices of 0b00000000", "prices of 0a00000000",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%q, want\n%q", got, want)
	}
}

// Codes stay aligned with their notes when a node sends too few or too many of them.
func TestMergeAlignsCodes(t *testing.T) {
	t.Parallel()
	leader, follower := onlineGroup("leader", a, 1), onlineGroup("follower", a, 1)
	leader.Notes, leader.VotersExpected = []string{"without a code"}, 3
	follower.Notes, follower.NoteCodes = []string{"slow"}, []Code{CodeStateMachineSlow, CodeMerging}
	got := Merge([]Peer{{ID: a}, {ID: b}}, []Node{report(a, leader, a, b), report(b, follower, a, b)}).Groups[0]
	if want := []Code{CodeUnknown, CodeVotersMissing, CodeStateMachineSlow}; !slices.Equal(got.NoteCodes, want) {
		t.Errorf("notes %q have the codes %q, want %q", got.Notes, got.NoteCodes, want)
	}
}

// A divergence appears once, under the name of the member that has diverged.
func TestMergeNamesDivergedMember(t *testing.T) {
	t.Parallel()
	for odd, want := range []string{"alpha", "beta"} {
		var nodes []Node
		for i, role := range []string{"leader", "follower"} {
			g := onlineGroup(role, a, 1)
			g.Notes, g.NoteCodes = []string{"report"}, []Code{CodeMemberDiverged}
			if i == odd {
				g.Notes, g.NoteCodes = []string{"own report"}, []Code{CodeStateDiverged}
			}
			nodes = append(nodes, report([]id.PeerID{a, b}[i], g, a, b))
		}
		g := Merge([]Peer{{ID: a}, {ID: b}}, nodes).Groups[0]
		if len(g.Notes) != 1 || !strings.HasPrefix(g.Notes[0], want) || !g.Members[odd].Diverged || g.Members[1-odd].Diverged {
			t.Errorf("got the notes %q and the members %+v, want %q", g.Notes, g.Members, want)
		}
	}
}

func TestMergePrefersBlockedRestore(t *testing.T) {
	t.Parallel()
	restored := report(b, Group{Code: CodeRestoreBlocked, Reason: "restore blocked"})
	for want, old := range map[string]Group{
		"restore blocked": {Role: "follower", History: "h1", Term: 3, Reason: "no quorum"},
		"":                onlineGroup("leader", a, 1),
	} {
		g := Merge([]Peer{{ID: a}, {ID: b}}, []Node{report(a, old, a), restored}).Groups[0]
		if g.Reason != want || !slices.Contains(append(g.NoteCodes, g.Code), CodeRestoreBlocked) {
			t.Errorf("got the reason %q and the notes %q, want the reason %q and the code restore-blocked", g.Reason, g.Notes, want)
		}
	}
}
