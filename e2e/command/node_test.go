package command

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// startAlone starts node 1 as the only member, and waits until it is ready.
func (s *store) startAlone(flags string) *proctest.Process {
	p := proctest.Start(s.t, s.command("node NET --members 1 "+flags+serverFlags), proctest.MergeStderr())
	s.nodes[1], s.urls[1] = p, p.Expect(`url=(https://\S+)`)[1]
	s.await(200, "ready", 1, "GET ready")
	return p
}

// An orchestrator starts each empty node only when the previous one is ready.
func TestOrderedStart(t *testing.T) {
	tier.Need(t, tier.CI, "each node searches for peers for 3 s")
	t.Parallel()
	s := newStore(t)
	for i := 1; i <= 3; i++ {
		s.start(i)
	}
	s.run("collection create --wait 60s NET map stock")
}

// A restored collection that the node no longer opens fails the next backup, unless it is excluded. The others are saved anyway.
func TestBackupWithUnusedRestoredCollection(t *testing.T) {
	tier.Need(t, tier.CI, "the backup waits 30 s for the unused collection")
	t.Parallel()
	s := newStore(t)
	s.startAlone("--data data1 --map stock --map unused")
	s.run("map put --wait 60s NET stock apples 12")
	s.run("map put --wait 60s NET unused pears 7")
	s.run("backup NET first")
	s.stop(1)

	s.run("restore first --data restored")
	s.startAlone("--data restored --map stock")
	if out, err := s.command("backup NET nightly").CombinedOutput(); err == nil || !strings.Contains(string(out), "but not map unused") {
		t.Errorf("the backup ends with %v:\n%s", err, out)
	}
	s.run("backup NET complete --exclude unused")
	s.run("verify nightly")
	s.run("restore nightly --data again")
}

// The format of a new collection limits no rollback of existing data, so the node does not log it.
func TestNewCollectionsLogNoFormat(t *testing.T) {
	tier.Need(t, tier.CI, "it runs real processes")
	t.Parallel()
	s := newStore(t)
	node := s.startAlone("--data data1")
	s.run("collection create --wait 60s NET queue mails --max-attempts 3")
	s.run("collection create --wait 60s NET log orders --keep-bytes 5GiB")
	s.run("collection create --wait 60s NET map stock")
	s.run("queue put --wait 60s NET mails 5 report text")
	s.run("map put --wait 60s NET stock apples 12")
	appendItem := s.command("log append --wait 60s NET orders --source file")
	appendItem.Stdin = strings.NewReader("1\n")
	proctest.MustRun(t, appendItem)
	s.stop(1)
	if out := node.Output(); strings.Contains(out, "format") {
		t.Errorf("the node has logged formats of new collections:\n%s", out)
	}
}
