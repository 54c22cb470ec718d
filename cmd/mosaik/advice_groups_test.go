package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

func followQuorumLost(s *site) {
	old := s.voters(3)
	survivor := old[0]
	survivor.login()
	s.run("nothing to recover", "recover NETWORK stock --yes")
	kill(old[1:]...)
	added := s.host().join()
	s.await(status.CodeQuorumLost)
	s.until("the survivor to go offline", func() bool { return !survivor.group.Status().Online })
	s.run("return, the recovered history wins", "recover NETWORK stock")
	s.run("are lost, unless", "recover NETWORK stock")
	s.run("are then saved and reported", "", s.advisedRecovery(survivor.net.ID())...)
	time.Sleep(10 * time.Second)
	s.run("recovered stock", "recover NETWORK stock --yes")
	s.increment(2, survivor, added)
	if s.disk {
		s.until("a second voter", func() bool { return survivor.group.Status().Voters == 2 })
		kill(added)
		s.await(status.CodeQuorumLost)
		kill(survivor)
		s.run("recovered", "store recover --yes", survivor.dir)
		s.increment(3, survivor.start().join())
	}
}

func followRecoveryBlocked(s *site) {
	hosts := s.voters(5)
	kill(hosts[1:]...)
	for _, h := range hosts[1:4] {
		s.check(nil, os.RemoveAll(h.dir))
		h.start().join()
	}
	s.await(status.CodeRecoveryBlocked)
	hosts[0].login()
	s.run("recovered stock", "recover NETWORK stock --yes")
	s.increment(2, hosts[:4]...)
}

func followBootstrapBlocked(s *site) {
	old, added := s.voters(1), []*siteHost{s.host(), s.host(), s.host()}
	kill(old...)
	for _, h := range added {
		h.join()
	}
	added[0].login()
	s.fail("does not end its wait", "recover NETWORK stock --yes") // members may still be connecting
	time.Sleep(10 * time.Second)
	s.run("all commands are lost", "recover NETWORK stock")
	time.Sleep(10 * time.Second)
	s.await(status.CodeBootstrapBlocked)
	s.fail("has none of its data", "recover NETWORK --all --yes")
	s.run("all commands are lost", "", s.advisedRecovery()...)
	s.run("recovered stock", "recover NETWORK stock --yes")
	s.increment(1, added...)
}

func followMergeBlocked(s *site) {
	old, other := s.voters(3, groups.MergeRepropose()), s.host()
	kill(old[1:]...)
	s.sim.Isolate(other.index)
	s.increment(1, other.join(groups.BootstrapAlone(), groups.MergeRepropose()))
	s.sim.Heal()
	s.await(status.CodeMergeBlocked)
	old[0].login()
	other.login()
	s.run("--yes recovers stock", "", s.advisedRecovery(old[0].net.ID())...)
	s.run("recovered stock", "recover NETWORK stock --yes")
	s.increment(3, old[0], other)
}

func followHistoryUnreachable(s *site) {
	waiting, disk := s.host(), s.disk
	s.disk = true // the state needs a history on disk
	old := s.voters(2)
	s.disk = disk
	kill(old[1])
	s.await(status.CodeQuorumLost)
	seeHistory := func() {
		time.Sleep(10 * time.Second)
		kill(old[0])
		s.await(status.CodeHistoryUnreachable)
	}
	waiting.join().login()
	seeHistory()
	s.fail("does not end its wait", "recover NETWORK stock --yes")

	// Without its record, the node waits only for other new members.
	kill(waiting)
	if disk {
		s.run("", "store delete --yes", waiting.dir, "stock")
	}
	waiting.start().join(groups.ExpectMembers(2))
	s.await(status.CodeTooFewMembers)

	old[0].start().join()
	seeHistory()
	old[0].start().join().login()
	s.await(status.CodeQuorumLost)
	s.run("recovered stock", "recover NETWORK stock --yes")
	s.increment(2, old[0], waiting)
}

func followTimeBehind(s *site) {
	old := s.voters(1)[0]
	var backup bytes.Buffer
	s.check(old.group.Backup(s.Context(), &backup))
	kill(old)
	s.sim.Close(0)
	time.Sleep(15 * 365 * 24 * time.Hour) // a group skips a shorter time by itself
	s.sim.Restart(0)
	h := s.host().join(groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
	})))
	s.increment(2, h)
	s.await(status.CodeTimeBehind)
	h.login()
	s.run("advanced the time", "advance-time NETWORK --yes")
	s.awaitEnd(status.CodeTimeBehind)
}

func followNotAllowed(s *site) {
	f := newTicketFixture(s.T)
	validator, err := jwt.NewValidator(jwt.KeyFile(f.path("ops.key.pub")), jwt.Audience("orders"))
	s.check(nil, err)
	h := s.host(mosaik.WithTicketFile(f.path("node.jwt")))
	f.write("node.jwt", f.run("ticket", "issue", f.path("ops.key"), h.net.ID().String(), "--audience", "other"))
	h.join(groups.RequireTicket(validator))
	s.await(status.CodeNotAllowed)
	s.run(`want "orders"`, "ticket inspect --audience orders --keys", f.path("ops.key.pub"), f.path("node.jwt"))
	f.write("node.jwt", f.issue(h.net.ID().String()))
	s.increment(1, h)
}

func followHistoryConflict(s *site) {
	hosts := []*siteHost{s.host(), s.host(), s.host(), s.host()}
	s.sim.Partition([]int{hosts[0].index, hosts[1].index})
	for _, h := range hosts {
		h.join(groups.ExpectMembers(2))
	}
	s.increment(1, hosts[:2]...)
	s.increment(1, hosts[2:]...)
	s.increment(2, hosts[2:]...)
	s.sim.Heal()
	s.await(status.CodeHistoryConflict)
	s.until("the conflict on the first host", func() bool { return len(hosts[0].group.Status().Conflicts) > 0 })
	hosts[0].login()
	own, other := hosts[0].group.Status().History, hosts[2].group.Status().History
	s.fail("is neither", "merge NETWORK --yes --keep 0123456789 "+other)
	var choice []groups.MergeOption
	if s.disk {
		s.fail("neither is recommended", "merge NETWORK --yes "+other)
	} else {
		choice = append(choice, groups.KeepHistory(own))
		s.fail("writes of "+other+" without a copy", "merge NETWORK --yes "+other+" --keep "+own)
	}
	refusal := hosts[0].group.Merge(s.Context(), other, choice...)
	printed := regexp.MustCompile(`"mosaik (merge [^"]* --keep ` + own + ` [^"]*)"`).FindStringSubmatch(fmt.Sprint(refusal))
	if printed == nil {
		s.Fatalf("the error has no command that keeps %s: %v", own, refusal)
	}
	s.run("keeping "+own, strings.Replace(printed[1], diagnose.ShellQuote(s.sim.Name()), "NETWORK", 1)) // run splits the line at spaces
	s.increment(2, hosts...)
}

// Two of three stores are replaced with old copies, which then commit other entries in later terms.
func followLogConflict(s *site) {
	hosts := s.voters(3)
	restart := func(want int64, some ...*siteHost) {
		kill(hosts...)
		for _, h := range some {
			h.start().join()
		}
		s.increment(want, some...)
	}
	kill(hosts...)
	for _, h := range hosts[:2] {
		s.check(nil, os.CopyFS(h.dir+".old", os.DirFS(h.dir)))
	}
	restart(2, hosts...)
	for i := range int64(30) {
		s.increment(3+i, hosts...)
	}
	term := hosts[2].group.Status().Term
	kill(hosts...)
	for _, h := range hosts[:2] {
		s.check(nil, os.RemoveAll(h.dir))
		s.check(nil, os.Rename(h.dir+".old", h.dir))
	}
	next := int64(2)
	for ; next == 2 || hosts[0].group.Status().Term <= term; next++ {
		restart(next, hosts[:2]...)
	}
	hosts[2].start().join()
	s.await(status.CodeLogConflict)
	kill(hosts[2])
	s.run("", "store delete --yes", hosts[2].dir, "stock")
	hosts[2].start().join()
	s.increment(next, hosts...)
}

func followDataDamaged(s *site) {
	join := func(h *siteHost) *groups.Group[[]byte, struct{}, int] {
		g, err := groups.Join(h.net, groups.KeyFrom("blobs"), func() *blobs { return new(blobs) }, groups.ExpectMembers(3))
		s.check(nil, err)
		return g
	}
	join(s.host())
	join(s.host())
	h := s.host()
	g := join(h)
	s.until("the votes", func() bool { return g.Status().Voters == 3 })
	s.check(g.Execute(s.Context(), make([]byte, 200<<10)))
	time.Sleep(time.Second)
	s.check(nil, os.Truncate(filepath.Join(h.dir, "entries", "1"), 10))
	s.await(status.CodeDataDamaged)
	kill(h)
	s.follow("deleted", "store delete")
	g = join(h.start())
	s.until("the state", func() bool { return g.Status().Online && g.Status().Committed == 1 })
}

func followUnjoinedGroups(s *site) {
	h := s.voters(1)[0]
	kill(h)
	s.check(groups.Join(h.start().net, groups.KeyFrom("other"), func() *counter { return new(counter) }, groups.WithName("other")))
	s.await(status.CodeUnjoinedGroups)
	kill(h)
	s.follow(h.group.ID().String(), "store list")
	s.follow(h.group.ID().String(), "store delete")
}
