package core

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Entries without a stamp, which earlier versions wrote, inherit the time of the preceding entry. States without a time
// can be decoded.
func TestLogsWithoutTime(t *testing.T) {
	t.Parallel()
	s := &State{Ancestry: ancestryOf(wire.HistoryID{1}, 7), Index: 5, Term: 2, Conf: firstConf([]wire.Member{{ID: 7}}), UserIndex: 3, Table: tableOf(wire.Member{ID: 7})}
	s.Policy = s.Ancestry.Policy
	raw := s.Encode()
	if raw[0] != stateTimeless {
		t.Errorf("a state without a time has version %d", raw[0])
	}
	if got, err := DecodeState(raw); err != nil || got.Time != 0 || got.UserIndex != 3 {
		t.Errorf("%+v, %v", got, err)
	}
	old := calls.AppendRun(nil, &calls.Run{Session: 7, First: 1, Items: []wire.Item{{Count: 1}}})
	stamped := calls.AppendRun(calls.AppendStamp(nil, 5*clock.Resolution), &calls.Run{Session: 7, First: 2, Items: []wire.Item{{Count: 1}}})
	later := calls.AppendRun(nil, &calls.Run{Session: 7, First: 3, Items: []wire.Item{{Count: 1}}})
	end := logScanner{sessions: member.NewSessions(0)}
	var times []clock.Time
	for _, data := range [][]byte{old, stamped, later} {
		if err := end.scan(&raftpb.Entry{Data: data}, func(_, _ uint64, it Item) { times = append(times, it.Time) }); err != nil {
			t.Fatal(err)
		}
	}
	if len(times) != 3 || times[0] != 0 || times[1] != 5*clock.Resolution || times[2] != times[1] || end.time != times[1] {
		t.Errorf("times %v, then %v", times, end.time)
	}
}

// A voter whose clock lags because it was suspended does not set back the time of the member that it elects.
func TestVotesDoNotSetTimeBack(t *testing.T) {
	t.Parallel()
	const day = clock.Time(24 * time.Hour)
	led := 0
	for stopped := range 2 {
		c := newCluster()
		c.formGroup("a", "b", "c")
		for _, n := range c.nodes {
			n.eng.SetClocks(clock.Reading{Monotonic: time.Hour, Wall: 20000 * day})
			n.eng.time = day // votes carry the time only after a command
		}
		c.advance(time.Second) // let all members learn the time
		fs := c.followers()
		current := fs[1-stopped]
		current.eng.SetClocks(clock.Reading{Monotonic: time.Hour + 5*time.Second})
		want := current.eng.timeNow()
		c.crash(c.leader(), true)
		if !c.runUntil(10*time.Second, func() bool { return c.leader() != nil && c.leader().status.Online }) {
			t.Fatal("no new leader")
		}
		if got := c.leader().eng.timeNow(); got < want {
			t.Errorf("the new leader is %v behind", time.Duration(want-got))
		}
		if c.leader() == current {
			led++
		}
	}
	if led != 1 {
		t.Errorf("the member with the right time was elected %d times of 2", led)
	}
}

// The time from a deposed leader is ignored.
func TestTimeFromDeposedLeaderIsIgnored(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	for _, n := range c.nodes {
		n.eng.SetClocks(clock.Reading{Monotonic: time.Hour, Wall: 20000 * clock.Time(24*time.Hour)})
	}
	c.advance(time.Second)
	was, f := c.leader(), c.followers()[0]
	term, want := f.eng.term, f.eng.timeNow()
	was.eng.leader.transferTo(c.followers()[1].eng.self)
	was.flush()
	if !c.runUntil(5*time.Second, func() bool { return c.leader() != was && f.eng.term > term }) {
		t.Fatal("no other leader")
	}
	typ, from, to := raftpb.MsgHeartbeat, was.eng.self, f.eng.self
	late := &raftpb.Message{Type: &typ, From: &from, To: &to, Term: &term}
	f.eng.Receive(c.now, was.peer, &wire.Raft{HistoryID: f.eng.historyID, Msg: late, Time: want - clock.Time(time.Minute)})
	if got := f.eng.timeNow(); got < want {
		t.Errorf("time goes back by %v", time.Duration(want-got))
	}
}
