package transfer

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// clockDriver is a Driver that implements only a clock.
type clockDriver struct {
	testMember
	now time.Duration
}

func (c *clockDriver) Now() time.Duration { return c.now }

const callTimeout = 10 * time.Second

// lagging returns the status of a member that has a leader and lacks state.
func lagging() *core.Status {
	return &core.Status{Role: core.RoleFollower, Leader: id.PeerID{1}, RaftIndex: 1}
}

type testCatchUp struct {
	CatchUp
	clock *clockDriver
	shown []*Stuck
}

func newTestCatchUp() *testCatchUp {
	o := &testCatchUp{clock: &clockDriver{now: time.Minute}}
	o.CatchUp = NewCatchUp(o.clock, callTimeout, 100, func(s *Stuck) { o.shown = append(o.shown, s) })
	o.Woke(o.clock.now)
	return o
}

// after advances the clock and returns the result of Tick.
func (tc *testCatchUp) after(d time.Duration, st *core.Status) error {
	tc.clock.now += d
	return tc.Tick(tc.clock.now, st, func() bool { return false })
}

func (tc *testCatchUp) isStuck() bool { return len(tc.shown) > 0 && tc.shown[len(tc.shown)-1] != nil }

// A member without progress and without a reported failure becomes stuck after stuckTimeout, unless it is online, is
// applying commands, is the leader or has no leader.
func TestStuckWithoutAKnownCause(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		change func(*core.Status)
		stuck  bool
	}{
		"lags":      {func(*core.Status) {}, true},
		"online":    {func(s *core.Status) { s.Online = true }, false},
		"leads":     {func(s *core.Status) { s.Role = core.RoleLeader }, false},
		"no leader": {func(s *core.Status) { s.Leader = id.PeerID{} }, false},
	} {
		o, st := newTestCatchUp(), lagging()
		x.change(st)
		if err := o.after(stuckTimeout-1, st); err != nil || o.isStuck() {
			t.Errorf("%s: stuck too early", name)
		}
		o.after(1, st)
		if o.isStuck() != x.stuck {
			t.Errorf("%s: stuck: %v", name, o.isStuck())
		}
	}
	o := newTestCatchUp()
	o.clock.now += time.Hour
	o.Tick(o.clock.now, lagging(), func() bool { return true })
	if o.isStuck() {
		t.Error("stuck while commands are being applied")
	}
}

// Calls fail with the cause once the member has been stuck for the call timeout, and stop failing when new entries
// arrive.
func TestStuckCallsFail(t *testing.T) {
	t.Parallel()
	o, broken := newTestCatchUp(), errors.New("broken")
	o.FetchFailed(broken, 50)
	if err := o.after(callTimeout-1, lagging()); err != nil {
		t.Errorf("too early: %v", err)
	}
	if err := o.after(1, lagging()); !errors.Is(err, ErrStuck) || !errors.Is(err, broken) {
		t.Errorf("calls fail with %v", err)
	}
	o.Advanced()
	if err := o.after(callTimeout, lagging()); err != nil || o.isStuck() {
		t.Errorf("stuck with new entries: %v", err)
	}
}

// A member whose last fetch was not served recovers as soon as another fetch receives data. If its own state machine
// failed, receiving data is not enough.
func TestStuckUntilNextFetchProgresses(t *testing.T) {
	t.Parallel()
	missing := errors.New("missing")
	for name, x := range map[string]struct {
		failure error
		stuck   bool
	}{"not served": {&UnservedError{missing}, false}, "local failure": {missing, true}} {
		o := newTestCatchUp()
		o.FetchFailed(x.failure, 50)
		o.FetchStarted(60)
		o.after(0, lagging())
		if !o.isStuck() || !errors.Is(o.shown[0].Err(), missing) {
			t.Errorf("%s: recovered before any data arrived", name)
		}
		more := lagging()
		more.Fetch = &core.FetchStatus{Done: 10, Total: 20}
		o.after(0, more)
		if o.isStuck() != x.stuck {
			t.Errorf("%s: stuck: %v", name, o.isStuck())
		}
	}
}

// If the other members compact their logs faster than a member fetches snapshots, the member names the option to raise
// until it is online.
func TestCompactionSupersedesFetches(t *testing.T) {
	t.Parallel()
	for option, step := range map[string]uint64{"MaxBytes": 50, "MaxEntries": 500} {
		o, index := newTestCatchUp(), uint64(1000)
		fetch := func() {
			o.FetchStarted(index)
			index += step
		}
		fetch()
		o.Advanced() // the snapshot was installed
		fetch()
		if o.isStuck() {
			t.Fatal("stuck after a single superseded fetch")
		}
		advice := "raise " + option + " in the Retention"
		for range 3 {
			o.Advanced()
			fetch()
			o.Advanced()
			if !o.isStuck() || !strings.Contains(o.stuck.String(), advice) || !strings.Contains(o.stuck.Err().Error(), advice) {
				t.Fatalf("stuck: %v", o.stuck)
			}
		}
		online := lagging()
		online.Online, online.RaftIndex = true, index
		o.after(0, online)
		if o.isStuck() {
			t.Errorf("online, and stuck: %s", o.stuck)
		}
	}
}

// A peer's failure is sanitized, and is shown only while the peer is connected and this member is waiting for a
// snapshot.
func TestPeerFailuresAreReported(t *testing.T) {
	t.Parallel()
	idle := func() bool { return false }
	o, one, two := newTestCatchUp(), id.PeerID{1}, id.PeerID{2}
	o.PeerFailed(one, "full", &core.Status{Online: true, Role: core.RoleFollower, Leader: one}, idle)
	if o.isStuck() {
		t.Fatal("stuck though online")
	}
	o.PeerFailed(one, "disk\x1b full", lagging(), idle)
	o.PeerFailed(two, "broken", lagging(), idle)
	o.PeerFailed(two, "broken", lagging(), idle)
	if len(o.shown) != 2 || len(o.stuck.Peers) != 2 || !strings.Contains(o.stuck.String(), "cannot write a snapshot: disk  full") {
		t.Errorf("shown %d times: %s", len(o.shown), o.stuck)
	}
	o.PeerDown(one)
	if !o.isStuck() || len(o.stuck.Peers) != 1 || len(o.shown[1].Peers) != 2 {
		t.Errorf("stuck: %v", o.stuck)
	}
	o.PeerDown(two)
	if o.isStuck() {
		t.Error("stuck although no peer has failed")
	}
}

// Superseded fetches of a state with parts are progress as long as each lacks less than the one before.
func TestFewerMissingPartsAreProgress(t *testing.T) {
	t.Parallel()
	o := newTestCatchUp()
	for i, c := range []struct {
		missing int64
		stuck   bool
	}{{900, false}, {500, false}, {300, false}, {200, false}, {400, false}, {600, true}, {500, false}} {
		o.FetchStarted(uint64(1000 + i))
		o.PartsFetched(c.missing)
		if o.isStuck() != c.stuck {
			t.Errorf("fetch %d lacked %d bytes: stuck is %v", i, c.missing, o.isStuck())
		}
	}
}
