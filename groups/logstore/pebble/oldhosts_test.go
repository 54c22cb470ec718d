package pebble_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

// mapService is a service with several maps, which all hold the same value. Its hosts are numbered in the order of their first start.
type mapService struct {
	disaster
	expect, mapCount int
	maps             map[int][]*collections.Map[int, int] // by host
}

// runMapService starts the expected number of empty hosts.
func runMapService(t *testing.T, expect, mapCount int, run func(*mapService)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &mapService{disaster{T: t, net: testnet.Simulated(t, 0)}, expect, mapCount, make(map[int][]*collections.Map[int, int])}
		s.start(make([]string, expect)...)
		for host := range expect {
			s.wantValue(0, host)
		}
		time.Sleep(5 * time.Second) // all members become voters
		run(s)
	})
}

// start adds one host per backup directory. An empty string stands for an empty host.
func (s *mapService) start(backups ...string) {
	first := s.net.Len()
	for _, dir := range backups {
		store, err := pebble.Open("store", pebble.WithFS(vfs.NewMem()))
		s.ok(store, err)
		if dir != "" {
			from, err := backup.Open(dir)
			s.ok(from, err)
			s.ok(groups.RestoreAll(s.Context(), store, from, groups.RestoreOptions{}))
			s.ok(nil, from.Close())
		}
		host := s.net.Len()
		s.net.Add(mosaik.WithStorage(store), mosaik.WithName(fmt.Sprint("host", host)))
		s.Cleanup(func() {
			s.net.Node(host).Close()
			store.Close()
		})
	}
	s.net.DiscoverAll(s.Context())
	for i := range backups {
		s.openMaps(first + i)
	}
}

func (s *mapService) openMaps(host int) {
	s.maps[host] = nil
	for i := range s.mapCount {
		m, err := collections.NewMap[int, int](s.net.Node(host), fmt.Sprint("m", i), collections.ExpectMembers(s.expect))
		s.ok(m, err)
		s.maps[host] = append(s.maps[host], m)
	}
}

func (s *mapService) stop(hosts ...int) {
	for _, host := range hosts {
		s.net.Kill(host)
	}
}

func (s *mapService) restart(host int) {
	s.net.Restart(host)
	s.net.DiscoverAll(s.Context())
	s.openMaps(host)
}

func (s *mapService) put(value, host int) {
	s.Helper()
	for _, m := range s.maps[host] {
		s.online(m.When().Online)
		s.ok(m.Put(s.Context(), 0, value))
	}
}

// backUp writes a value on host 0, and returns the directory of a backup that has it.
func (s *mapService) backUp(value int) string {
	s.Helper()
	s.put(value, 0)
	dir := s.TempDir()
	s.ok(backup.WriteDir(s.Context(), s.net.Node(0), dir))
	return dir
}

func (s *mapService) wantValue(want int, hosts ...int) {
	s.Helper()
	for _, host := range hosts {
		for i, m := range s.maps[host] {
			s.online(m.When().Online)
			s.online(m.Strong)
			if got, _ := m.Get(0); got != want {
				s.Errorf("map %d on host %d has the value %d, want %d", i, host, got, want)
			}
		}
	}
}

// history returns the history of the first map on a host.
func (s *mapService) history(host int) string { return s.maps[host][0].Status().Group.History }

// wantReport checks that all maps of a host report the texts, after enough virtual time for a bootstrap or a merge.
func (s *mapService) wantReport(host int, texts ...string) {
	s.Helper()
	time.Sleep(10 * time.Second)
	for _, m := range s.maps[host] {
		g := m.Status().Group
		for _, text := range texts {
			if !strings.Contains(g.Reason+g.Note, text) {
				s.Fatalf("host %d has the reason %q and the note %q, want %q", host, g.Reason, g.Note, text)
			}
		}
	}
}

func TestOldSingleHostReturns(t *testing.T) {
	runMapService(t, 1, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.put(2, 0)
		s.stop(0)
		s.start(dir)
		s.put(3, 1)
		s.stop(1)
		s.restart(1) // the protection does not depend on the backup in the store
		s.restart(0)
		s.wantReport(1, "history conflict", "host0", "this history was restored")
		s.wantReport(0, "history conflict", "host1", "was restored from a backup", "--keep "+s.history(1)+" --yes")
		old := s.maps[0][0]
		if value, _ := old.Get(0); value != 2 || old.Status().Online {
			s.Errorf("the old host has the value %d, and should be offline with 2: %v", value, old.Status())
		}
		s.stop(0)
		s.start("")
		s.wantValue(3, 1, 2)
	})
}

// The old host may have been restored from the same backup. An operator can still merge the histories.
func TestHostOfEarlierRestoreReturns(t *testing.T) {
	runMapService(t, 1, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.stop(0)
		s.start(dir)
		s.put(2, 1)
		s.stop(1)
		s.start(dir)
		s.wantValue(1, 2)
		s.restart(1)
		s.wantReport(2, "history conflict", "host1", "restored separately")
		s.wantValue(1, 2)
		m := s.maps[2][0]
		s.online(func(ctx context.Context) error { return m.Merge(ctx, s.history(1), groups.KeepHistory(s.history(1))) })
		s.wantValue(2, 1, 2)
	})
}

func TestOldHostReturns(t *testing.T) {
	runMapService(t, 3, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.put(2, 0)
		s.stop(0, 1, 2)
		s.start(dir, dir)
		s.put(3, 3)
		s.restart(0)
		s.wantReport(0, "history conflict", "was restored from a backup", "--keep "+s.history(3)+" --yes")
		s.start("")
		s.wantValue(3, 3, 4, 5)
		// The old host has no quorum, and the advice works nevertheless.
		s.online(func(ctx context.Context) error { return s.maps[0][0].Merge(ctx, s.history(3)) })
		s.wantValue(3, 0, 3)
	})
}

// Restored and empty hosts name an old host that is in their way, and both remedies work.
func TestOldHostBlocksRestore(t *testing.T) {
	for advice, follow := range map[string]func(*mapService){
		"stop each old host": func(s *mapService) {
			s.stop(0)
			s.wantValue(1, 3, 4)
		},
		"recover an old host": func(s *mapService) {
			s.stop(3, 4)
			plan, err := s.maps[0][0].RecoveryPlan(s.Context())
			s.ok(plan, err)
			s.ok(nil, s.maps[0][0].Recover(s.Context(), plan))
			s.start("", "")
			s.wantValue(2, 0, 5, 6)
		},
	} {
		t.Run(advice, func(t *testing.T) {
			runMapService(t, 3, 1, func(s *mapService) {
				dir := s.backUp(1)
				s.put(2, 0)
				s.stop(1, 2)
				s.start(dir)
				s.wantReport(3, "cannot join") // stopping the old host would not help yet
				s.start("")
				s.wantReport(3, "restore blocked", "host0", advice)
				s.wantReport(4, "restore blocked", "host0", advice)
				follow(s)
			})
		})
	}
}

func TestBackupOfTheQuorumIsUsed(t *testing.T) {
	runMapService(t, 3, 6, func(s *mapService) {
		monday, tuesday := s.backUp(1), s.backUp(2)
		s.stop(0, 1, 2)
		s.start(monday, tuesday)
		s.wantReport(3, "different backups", "host3", "host4")
		s.start(tuesday)
		s.wantValue(2, 3, 4, 5)
		s.wantReport(3, "discarded its backup")
		if note := s.maps[4][0].Status().Group.Note; strings.Contains(note, "discarded") {
			s.Errorf("a host whose backup was used has the note %q", note)
		}
	})
}

func TestDifferentBackupsWithoutQuorum(t *testing.T) {
	for _, expect := range []int{1, 3} {
		t.Run(fmt.Sprint(expect), func(t *testing.T) {
			runMapService(t, expect, 1, func(s *mapService) {
				monday, tuesday := s.backUp(1), s.backUp(2)
				s.stop(s.net.Up()...)
				s.start(monday, tuesday, "")
				s.wantReport(expect+2, "different backups", "the same backup on all hosts")
				s.stop(s.net.Up()...)
				s.start(tuesday, tuesday, tuesday)
				s.wantValue(2, s.net.Up()...)
			})
		})
	}
}

func TestEmptyHostsDoNotOutvoteBackup(t *testing.T) {
	runMapService(t, 3, 4, func(s *mapService) {
		dir := s.backUp(1)
		s.stop(0, 1, 2)
		s.start("", dir, "")
		s.wantValue(1, 3, 4, 5)
	})
}

func TestRestoredHostJoinsRunningOldHost(t *testing.T) {
	runMapService(t, 1, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.put(2, 0)
		s.start(dir)
		s.wantValue(2, 0, 1)
		s.wantReport(1, "discarded its backup")
		s.stop(0, 1)
		s.start(dir)
		s.wantValue(1, 2)
	})
}

func TestEmptyHostsStartBeforeRestoredHost(t *testing.T) {
	runMapService(t, 3, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.stop(0, 1, 2)
		s.start("", "")
		s.put(2, 3)
		s.start(dir)
		s.wantReport(5, "bootstrapped without the backup", "host3", "host4")
		s.stop(3, 4)
		s.start("", "")
		s.wantValue(1, 5, 6, 7)
	})
}

func TestDifferentBackupsAreRemembered(t *testing.T) {
	runMapService(t, 3, 2, func(s *mapService) {
		monday, tuesday := s.backUp(1), s.backUp(2)
		s.stop(0, 1, 2)
		s.start(monday, tuesday, "")
		s.wantReport(5, "different backups")
		s.stop(4)
		s.wantReport(3, "connected earlier", "those that started empty")
		s.stop(3)
		s.restart(3) // now only the empty host remembers
		s.wantReport(5, "connected earlier")
		s.stop(3)
		s.restart(4)
		s.start(tuesday)
		s.wantValue(2, 4, 5, 6)
	})
}

func TestLateHostKeepsItsBackup(t *testing.T) {
	runMapService(t, 3, 1, func(s *mapService) {
		monday, tuesday := s.backUp(1), s.backUp(2)
		s.stop(0, 1, 2)
		s.start(monday, "")
		s.wantValue(1, 3, 4)
		s.start(tuesday)
		s.wantReport(5, "restore blocked", "another backup", "host3", "host4")
		s.stop(3, 4, 5)
		s.restart(5)
		s.start(tuesday)
		s.wantValue(2, 5, 6)
		s.start(monday) // a quorum had the other backup
		s.wantValue(2, 7)
		s.wantReport(7, "discarded its backup")
	})
}
