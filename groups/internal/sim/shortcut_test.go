package sim

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// skipLogs makes new members skip a log of more than a few entries. Logs are compacted after 100 entries.
func skipLogs(c *core.Config) {
	smallLogs(c)
	c.KeepEntries, c.MaxLogEntries, c.MaxReplayBytes = 3, 100, func() int64 { return 500 }
	c.SkipsLog = true
}

// durableSkipping returns three durable voters with skipLogs that have executed n calls.
func durableSkipping(t *testing.T, n int) *fixture {
	s := emptyFixture(t, 1)
	s.Tune = skipLogs
	for i := range 4 {
		s.Disks[i] = s.newDisk()
	}
	for i := range 3 {
		s.Start(i, core.Normal, 3)
	}
	s.within(20*time.Second, "three voters", func() bool { return s.Converged() && s.leader().Status.Voters == 3 })
	executeCalls(t, s.World, 0, n)
	s.Run(time.Minute)
	return s
}

// A new member gets a new snapshot, whether the large log is complete or follows a stored snapshot. The others keep their
// logs.
func TestNewMemberSkipsLog(t *testing.T) {
	t.Parallel()
	for _, calls := range []int{60, 170} {
		s := durableSkipping(t, calls)
		first, entries := s.leader().Status.LogFirst, 0
		s.Filter = func(_, to *Node, m wire.Message) bool {
			if m, ok := m.(*wire.Raft); ok && to.Index == 3 {
				entries += len(m.Msg.Entries)
			}
			return true
		}
		s.Start(3, core.Observer, 3)
		awaitAgreement(t, s.World, calls)
		s.Run(time.Minute)
		if now := s.leader().Status.LogFirst; s.Installed != 1 || entries > 20 || now != first {
			t.Errorf("%d calls: %d snapshots were installed and %d entries sent; the log started at %d, and now at %d",
				calls, s.Installed, entries, first, now)
		}
	}
}

func TestNewMemberGetsLogIfSnapshotsFail(t *testing.T) {
	t.Parallel()
	s := durableSkipping(t, 60)
	s.SnapshotsFail = true
	s.Start(3, core.Observer, 3)
	awaitAgreement(t, s.World, 60)
	if s.Installed != 0 {
		t.Errorf("%d snapshots were installed", s.Installed)
	}
}

func TestNewMemberGetsLogIfFetchesFail(t *testing.T) {
	t.Parallel()
	s := durableSkipping(t, 60)
	s.FetchesFail = true
	s.Start(3, core.Observer, 3)
	s.within(15*time.Second, "the observer online", func() bool { return s.Nodes()[3].Status.Online })
	awaitAgreement(t, s.World, 60)
}

// After the restart, the observer receives only heartbeats and snapshots at first, which do not carry the leader's commit index.
func TestRestartedObserverIsOfflineWithoutState(t *testing.T) {
	t.Parallel()
	s := durableSkipping(t, 60)
	s.FetchesFail = true
	offered := false
	s.Filter = func(_, _ *Node, m wire.Message) bool {
		_, fetching := m.(*wire.Fetching)
		offered = offered || fetching
		return true
	}
	s.Start(3, core.Observer, 3)
	s.within(15*time.Second, "a fetch", func() bool { return offered })
	s.Crash(s.Nodes()[3], false)
	s.Start(3, core.Observer, 3)
	s.within(15*time.Second, "the observer online", func() bool { return s.Nodes()[3].Status.Online })
	if applied := len(s.Nodes()[3].Log); applied != 60 {
		t.Errorf("the observer is online with %d of 60 commands", applied)
	}
}
