package command

import (
	"encoding/json"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

var (
	printedRecovery = regexp.MustCompile(`(?m)^ +(mosaik recover .*)`)
	printedRestore  = regexp.MustCompile(`run on that host: mosaik restore .* --as=(\S+)$`)
)

// paste runs a command line in a shell.
func (s *store) paste(line string) {
	s.t.Helper()
	cmd, like := exec.Command("sh", "-c", line), s.command("")
	cmd.Dir, cmd.Env = like.Dir, like.Env
	proctest.MustRun(s.t, cmd)
}

// recoverAsAdvised waits until "mosaik status" recommends a recovery for all groups of a node, and pastes the command once.
func (s *store) recoverAsAdvised(node int) {
	s.t.Helper()
	var out string
	advised := eventually(func() bool {
		if slices.ContainsFunc(s.groups(node), func(g status.Group) bool { return g.Code != status.CodeQuorumLost }) {
			return false
		}
		out, _ = proctest.Run(s.t, s.command("status NET")) // it fails while a group is offline
		return printedRecovery.MatchString(out)
	})
	if !advised {
		s.t.Fatalf("the status recommends no recovery:\n%s\n%+v", out, s.groups(node))
	}
	s.paste(printedRecovery.FindStringSubmatch(out)[1] + " --yes")
}

// groups returns the groups in the status of a node.
func (s *store) groups(node int) []status.Group {
	s.t.Helper()
	res, err := s.send(s.admin, node, "GET status")
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	var st status.Node
	if err := json.NewDecoder(res.Body).Decode(&st); err != nil {
		s.t.Fatal(err)
	}
	return st.Groups
}

// droppedNote is a writes-dropped note that has a command to read the dropped writes.
type droppedNote struct {
	node       int
	text       string
	collection string // the collection that its command creates
}

// awaitDroppedNote waits until one of the nodes has such a note for a group.
func (s *store) awaitDroppedNote(group string, nodes ...int) (note droppedNote) {
	s.t.Helper()
	var seen []string
	found := eventually(func() bool {
		seen = nil
		for _, node := range nodes {
			for _, g := range s.groups(node) {
				i := slices.Index(g.NoteCodes, status.CodeWritesDropped)
				if g.Name != group || i < 0 {
					continue
				}
				seen = append(seen, g.Notes[i])
				if match := printedRestore.FindStringSubmatch(g.Notes[i]); match != nil {
					note = droppedNote{node: node, text: g.Notes[i], collection: match[1]}
					return true
				}
			}
		}
		return false
	})
	if !found {
		s.t.Fatalf("no note of %s has a command: %q", group, seen)
	}
	return note
}

// Node 3 fails first, and the others later. An operator recovers node 3, and after some work the others return. The merge keeps
// the work since the recovery, and the operator reads what it has dropped.
func TestOldHostsReturnAfterRecovery(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts real processes")
	t.Parallel()
	const flags = "--map stock --vec todo"
	s := newStore(t)
	send := func(node int, requests ...string) {
		t.Helper()
		for _, request := range requests {
			s.want(s.admin, 200, "", node, request)
		}
	}
	s.launch(flags, 1, 2, 3)
	s.awaitReady(1, 2, 3)
	send(3, "PUT api/collections/map/prices", "PUT api/maps/prices?key=apples 1", "PUT api/maps/stock?key=apples 100",
		`POST api/lists/todo "old1"`, `POST api/lists/todo "old2"`)
	s.awaitReady(1, 2, 3)
	s.stop(3)

	send(1, "POST api/lists/todo/pop", "POST api/lists/todo/pop", `POST api/lists/todo "added"`,
		"PUT api/maps/stock?key=apples 90", "PUT api/maps/stock?key=plums 7",
		"PUT api/collections/map/late", "PUT api/maps/late?key=a 1", "DELETE api/collections/map/prices")
	s.nodes[1].Kill()
	s.nodes[2].Kill()

	s.launch(flags, 3)
	s.recoverAsAdvised(3)
	s.awaitReady(3)
	send(3, "POST api/lists/todo/pop", "POST api/lists/todo/pop", `POST api/lists/todo "new1"`, `POST api/lists/todo "new2"`,
		"PUT api/maps/stock?key=apples 3", "PUT api/maps/prices?key=pears 2")

	s.launch(flags, 1, 2)
	for node := 1; node <= 3; node++ {
		// The additions of the old hosts are their last writes to each collection, so they show that the merge is complete.
		s.await(200, `["new1","new2","added"]`, node, "GET api/lists/todo?strong")
		s.await(200, "7", node, "GET api/maps/stock?key=plums&strong")
		s.await(200, "1", node, "GET api/maps/late?key=a&strong")
		s.await(200, `[{"key":"apples","value":3},`, node, "GET api/maps/stock?strong")
		s.await(200, `[{"key":"apples","value":1},{"key":"pears","value":2}]`, node, "GET api/maps/prices?strong")
	}
	s.awaitReady(1, 2, 3)

	for group, want := range map[string]string{"map stock": "dropped 1 acknowledged write ", "vec todo": "dropped 2 acknowledged writes "} {
		if note := s.awaitDroppedNote(group, 1, 2); !strings.Contains(note.text, want) {
			t.Errorf("the note of %s is %q, want %q", group, note.text, want)
		}
	}
	note := s.awaitDroppedNote("map stock", 1, 2)
	readDropped := func() {
		t.Helper()
		out, _ := proctest.Run(t, s.command("status NET")) // only the output matters
		line := regexp.MustCompile(`(?m)^ +mosaik restore .* --as=` + note.collection + `$`).FindString(out)
		if line == "" {
			t.Fatalf("the status has no line with the command of %q:\n%s", note.text, out)
		}
		s.paste(line)
		s.await(200, `{"key":"apples","value":90}`, 3, "GET api/maps/"+note.collection+"?strong")
	}
	readDropped()

	// The command needs a name that is not in use.
	s.run("collection delete NET map " + note.collection)
	s.nodes[note.node].Kill()
	s.launch(flags, note.node)
	s.awaitReady(1, 2, 3)
	note = s.awaitDroppedNote("map stock", note.node)
	readDropped()
}

// No token has been revoked, and the restarted survivor never sees a quorum of its members again.
func TestScopedTokensAfterRecovery(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts real processes")
	t.Parallel()
	s := newStore(t)
	s.launch("--map stock", 1, 2, 3)
	s.awaitReady(1, 2, 3)
	s.want(s.admin, 200, "", 1, "PUT api/maps/stock?key=apples 12")
	s.stop(1)
	s.nodes[2].Kill()
	s.nodes[3].Kill()

	s.launch("--map stock", 1)
	s.recoverAsAdvised(1)
	s.awaitReady(1)
	s.want(s.admin, 200, "12", 1, "GET api/maps/stock?key=apples")
}
