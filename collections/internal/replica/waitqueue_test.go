package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// waitQueueTest applies the commands of competing callers, and checks that a restored replica behaves identically. Its
// methods take the group's time in milliseconds.
type waitQueueTest struct {
	t   *testing.T
	r   *Replica
	typ uint64
	v   uint64
}

func newWaitQueueTest(t *testing.T) *waitQueueTest {
	r, typ := newDeclared(KindTable, 0)
	return &waitQueueTest{t, r, typ, 1}
}

func (w *waitQueueTest) apply(ms int, cmd Command) Result {
	w.v++
	cmd.Type = w.typ
	before := snapshotOf(w.t, w.r)
	again := New(KindTable)
	if err := again.Restore(strings.NewReader(before)); err != nil {
		w.t.Fatal(err)
	}
	at := LogPosition{w.v, int64(time.Second) + int64(ms)*int64(time.Millisecond)}
	res := w.r.Apply(at, &cmd)
	if b := again.Apply(at, &cmd); res != b || snapshotOf(w.t, w.r) != snapshotOf(w.t, again) {
		w.t.Fatalf("a restored replica diverged: result %+v, want %+v", b, res)
	}
	return res
}

// swap returns a compare-and-swap command.
func swap(turn uint64, key, from, to Text) Command {
	return Command{Turn: turn, If: []Check{{key, &from}}, Do: []Op{{Act: Put, Key: key, Value: to}}}
}

func acquire(turn uint64) Command {
	return Command{Turn: turn, Do: []Op{{Act: Grant, Value: "holder", TTL: int64(time.Minute)}}}
}

var release = Command{Do: []Op{{Act: Delete}}}

func (w *waitQueueTest) expect(ms int, cmd Command, effect bool) {
	w.t.Helper()
	if res := w.apply(ms, cmd); res.Conflicted() == effect {
		w.t.Errorf("at %d ms, turn %#x: %+v", ms, cmd.Turn, res)
	}
}

// threeTurns returns turns of three different handles.
func threeTurns() (a, b, c uint64) { return NewTurn(1, 1), NewTurn(2, 3), NewTurn(3, 5) }

// A caller that lost a conflict goes before later callers, even if their commands arrive first.
func TestTurnsOrderConflictingWrites(t *testing.T) {
	t.Parallel()
	s := newWaitQueueTest(t)
	one, two, three := threeTurns()
	s.apply(0, Command{Do: []Op{{Act: Put, Key: "k", Value: "1"}, {Act: Put, Key: "other", Value: "1"}}})
	s.expect(0, swap(one, "k", "0", "9"), false)
	s.expect(1, swap(two, "k", "1", "2"), false)
	s.expect(1, swap(three, "other", "1", "2"), true)
	s.expect(2, swap(one, "k", "1", "3"), true)
	s.expect(3, swap(two, "k", "3", "4"), true)
	if len(s.r.waitQueue.waiters) != 0 {
		t.Errorf("waiters = %v, want none", s.r.waitQueue.waiters)
	}
	s.expect(4, swap(0, "k", "4", "5"), true)
}

// A lock is granted in the order of the turns. A handle that gives up or ignores a probe delays the other callers by at
// most half a second, however many of its callers are waiting.
func TestLockWaitQueue(t *testing.T) {
	t.Parallel()
	s := newWaitQueueTest(t)
	one, two, three := threeTurns()
	if res := s.apply(0, acquire(one)); res.Token == 0 {
		t.Fatalf("%+v", res)
	}
	for i := range uint64(20) {
		s.expect(1, acquire(two+i<<handleBits), false)
	}
	s.expect(2, acquire(three+100<<handleBits), false)
	s.expect(50_000, acquire(one+200<<handleBits), false)
	s.apply(50_010, release)
	s.expect(50_011, acquire(one+200<<handleBits), false)
	s.expect(50_012, acquire(three+100<<handleBits), false)
	s.expect(50_500, acquire(three+100<<handleBits), true)
	s.apply(50_501, release)
	s.expect(50_502, Command{Turn: one + 200<<handleBits}, true) // gives up
	now := acquire(two)
	now.Do[0].At = 1
	s.expect(50_503, now, true)
	now.Turn = three
	s.expect(50_504, now, false)
	if len(s.r.waitQueue.waiters) != 0 {
		t.Errorf("a caller that does not wait entered the wait queue: %v", s.r.waitQueue.waiters)
	}
}

// The waiters of many crashed handles are removed together, and a waiter that answers the probe stays in the queue.
func TestDeadHandlesAreRemoved(t *testing.T) {
	t.Parallel()
	s := newWaitQueueTest(t)
	s.apply(0, acquire(NewTurn(1, 1)))
	for i := range uint64(20) {
		s.expect(1, acquire(NewTurn(2+i, 3+2*i)), false)
	}
	alive, last := acquire(NewTurn(10, 3+2*8)), acquire(NewTurn(100, 101))
	s.apply(1000, release)
	s.expect(1001, last, false)
	if a := s.r.WaitStatus(&alive); a.RespondAt == 0 || a.RespondAt >= a.Deadline || a.Handles != 8 {
		t.Errorf("status of the probed caller: %+v", a)
	}
	s.expect(1200, alive, false)
	if a := s.r.WaitStatus(&alive); a.RespondAt != 0 {
		t.Errorf("status after responding: %+v", a)
	}
	s.expect(1402, last, false)
	if len(s.r.waitQueue.waiters) != 2 {
		t.Errorf("waiters = %v, want two", s.r.waitQueue.waiters)
	}
	s.expect(1403, alive, true)
	s.apply(1404, release)
	s.expect(1405, last, true)
}

// The wait queue holds at most maxWaiters callers, and a full queue can be restored from a snapshot.
func TestWaitQueueIsBounded(t *testing.T) {
	t.Parallel()
	r, typ := newDeclared(KindTable, 0)
	apply := func(cmd Command) Result {
		cmd.Type = typ
		return r.Apply(LogPosition{r.applied.Version + 1, int64(time.Second)}, &cmd)
	}
	apply(acquire(1))
	for i := range uint64(maxWaiters + 5) {
		apply(acquire(NewTurn(i+1, i)))
	}
	if len(r.waitQueue.waiters) != maxWaiters {
		t.Fatal(len(r.waitQueue.waiters))
	}
	var state strings.Builder
	if _, err := r.Freeze().WriteTo(&state); err != nil {
		t.Fatal(err)
	}
	if err := New(KindTable).Restore(strings.NewReader(state.String())); err != nil {
		t.Error(err)
	}
}

// A snapshot without waiters has the format that version 2 replicas write.
func TestSnapshotWithoutWaiters(t *testing.T) {
	t.Parallel()
	s := newWaitQueueTest(t)
	one, two, _ := threeTurns()
	s.apply(0, acquire(one))
	plain := snapshotOf(t, s.r)
	s.expect(0, acquire(two), false)
	with := snapshotOf(t, s.r)
	s.apply(0, Command{Turn: two})
	without := snapshotOf(t, s.r)
	if plain[0] != 1 || with[0] != 2 || len(with) <= len(plain) || fmt.Sprintf("%x", without[0]) != "1" || len(without) != len(plain) {
		t.Errorf("%x\n%x\n%x", plain, with, without)
	}
}

// A granted token is higher than the requested floor, unless the floor is so high that no higher token would remain.
func TestTokenFloor(t *testing.T) {
	t.Parallel()
	s := newWaitQueueTest(t)
	one, two, three := threeTurns()
	last := uint64(0)
	for i, c := range []struct{ turn, known, least uint64 }{
		{one, 0, uint64(time.Second)}, {two, 1 << 62, 1<<62 + 1}, {three, 5, 1<<62 + 2}, {three + 1<<handleBits, 1<<64 - 1, 1<<62 + 3},
	} {
		cmd := acquire(c.turn)
		cmd.Do[0].With = c.known
		res := s.apply(i, cmd)
		if res.Token < c.least || res.Token <= last {
			t.Errorf("after token %d with floor %d: got token %d", last, c.known, res.Token)
		}
		last = res.Token
		s.apply(i, release)
	}
}

// A replica copies a wait queue once after Freeze, and then changes it in place.
func TestWaitQueueIsCopiedOnWrite(t *testing.T) {
	for _, kind := range []Kind{KindTable, KindKeyedLock} {
		r, typ := newDeclared(kind, 0)
		apply := func(cmd Command) {
			cmd.Type = typ
			r.Apply(LogPosition{r.applied.Version + 1, 1}, &cmd)
		}
		for i := range uint64(10) {
			apply(acquire(NewTurn(1+i, 1)))
		}
		frozen := &r.Freeze().Replica
		before := snapshotOf(t, frozen)
		apply(LeaveCommand(NewTurn(2, 1), ""))
		first := &r.waitQueueFor(&release).waiters[0]
		apply(release)
		apply(acquire(NewTurn(5, 1)))
		apply(LeaveCommand(NewTurn(3, 1), ""))
		if snapshotOf(t, frozen) != before {
			t.Errorf("kind %d: the frozen copy has changed", kind)
		}
		if first != &r.waitQueueFor(&release).waiters[0] {
			t.Errorf("kind %d: the queue was copied again", kind)
		}
	}
}
