package replica

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// newDeclared returns a replica with one declared type, and the digest of that type.
func newDeclared(kind Kind, capacity uint64) (*Replica, uint64) {
	r := New(kind)
	r.Apply(LogPosition{Version: 1}, &Command{Do: []Op{{Act: Declare, Key: "string", Value: "postcard/1 string", At: capacity}}})
	return r, RowType{Key: "string", Value: "postcard/1 string"}.Digest()
}

// snapshotOf returns the encoded snapshot of a replica.
func snapshotOf(t interface{ Fatal(...any) }, r *Replica) string {
	var b bytes.Buffer
	if _, err := r.Freeze().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// rowsOf formats the rows for comparisons.
func rowsOf(f *Frozen) (out []string) {
	for c := range f.Rows() {
		out = append(out, fmt.Sprintf("%s/%s=%s", c.Key, c.Priority, c.New.Data))
	}
	return out
}

// model is a reference model of a replica.
type model struct {
	kind       Kind
	capacity   int
	keys       []string // empty strings for lists
	values     []string
	priorities []string
	seqs       []int
	expires    []int64
	seq        int
}

func (m *model) at(key string) int {
	if m.kind == KindList {
		return -1
	}
	return slices.Index(m.keys, key)
}

func (m *model) remove(i int) {
	m.keys, m.values = slices.Delete(m.keys, i, i+1), slices.Delete(m.values, i, i+1)
	m.priorities, m.seqs = slices.Delete(m.priorities, i, i+1), slices.Delete(m.seqs, i, i+1)
	m.expires = slices.Delete(m.expires, i, i+1)
}

func (m *model) insert(i int, key, value, priority string, expires int64) {
	m.keys, m.values = slices.Insert(m.keys, i, key), slices.Insert(m.values, i, value)
	m.priorities, m.seqs = slices.Insert(m.priorities, i, priority), slices.Insert(m.seqs, i, m.seq)
	m.expires = slices.Insert(m.expires, i, expires)
}

// extreme returns the index of the oldest row (newest if last is set) of the lowest priority (highest if max is set),
// or -1.
func (m *model) extreme(max, last bool) int {
	best := -1
	for i := range m.keys {
		c := 0
		if best >= 0 {
			c = strings.Compare(m.priorities[i], m.priorities[best])
			if max {
				c = -c
			}
			if c == 0 {
				c = m.seqs[i] - m.seqs[best]
				if last {
					c = -c
				}
			}
		}
		if best < 0 || c < 0 {
			best = i
		}
	}
	return best
}

func (m *model) apply(now int64, o Op) {
	op := o.plain()
	m.seq++
	for i := range slices.Backward(m.keys) {
		if m.expires[i] != 0 && m.expires[i] <= now {
			m.remove(i)
		}
	}
	n := len(m.keys)
	switch op.act {
	case Put:
		expires := int64(0)
		if op.ttl != 0 {
			expires = now + op.ttl
		}
		if i := m.at(op.key); i >= 0 {
			m.values[i], m.expires[i] = op.value, expires
			return
		}
		i, _ := slices.BinarySearch(m.keys, op.key)
		m.insert(i, op.key, op.value, "", expires)
	case Delete:
		if i := m.at(op.key); i >= 0 {
			m.remove(i)
		}
	case DeleteRange:
		by := m.keys
		if m.kind == KindQueue {
			by = m.priorities
		}
		for i := n - 1; i >= 0; i-- {
			if by[i] >= op.key && (op.to == "" || by[i] < op.to) {
				m.remove(i)
			}
		}
	case Clear:
		*m = model{kind: m.kind, capacity: m.capacity, seq: m.seq}
	case Insert:
		at := op.at
		if at == Last {
			at = uint64(n)
		}
		if at <= uint64(n) {
			m.insert(int(at), "", op.value, "", 0)
		}
	case Remove:
		if op.at == Last && n > 0 {
			m.remove(n - 1)
		} else if op.at < uint64(n) {
			m.remove(int(op.at))
		}
	case Replace:
		if op.at < uint64(n) {
			m.values[op.at] = op.value
		}
	case Swap:
		if op.at < uint64(n) && op.with < uint64(n) {
			m.values[op.at], m.values[op.with] = m.values[op.with], m.values[op.at]
		}
	case Truncate:
		for len(m.keys) > int(op.at) {
			m.remove(len(m.keys) - 1)
		}
	case Push:
		if i := m.at(op.key); i >= 0 {
			m.values[i] = op.value
			if m.priorities[i] != op.to {
				m.priorities[i], m.seqs[i] = op.to, m.seq
			}
		} else {
			m.insert(n, op.key, op.value, op.to, 0)
		}
		if m.capacity > 0 && len(m.keys) > m.capacity {
			m.remove(m.extreme(false, true))
		}
	case PopMin, PopMax:
		if i := m.extreme(op.act == PopMax, false); i >= 0 {
			m.remove(i)
		}
	case SetPriority:
		if i := m.at(op.key); i >= 0 {
			m.priorities[i], m.seqs[i] = op.to, m.seq
		}
	case SetValue:
		if i := m.at(op.key); i >= 0 {
			m.values[i] = op.value
		}
	}
}

// rows returns the expected result of rowsOf.
func (m *model) rows() (out []string) {
	order := make([]int, len(m.keys))
	for i := range order {
		order[i] = i
	}
	if m.kind == KindQueue {
		slices.SortFunc(order, func(a, b int) int {
			if c := strings.Compare(m.priorities[a], m.priorities[b]); c != 0 {
				return c
			}
			return m.seqs[a] - m.seqs[b]
		})
	}
	for _, i := range order {
		out = append(out, fmt.Sprintf("%s/%s=%s", m.keys[i], m.priorities[i], m.values[i]))
	}
	return out
}

var actions = map[Kind][]Action{
	KindTable: {Put, Put, Put, Delete, DeleteRange, Clear},
	KindList:  {Insert, Insert, Insert, Remove, Replace, Swap, Truncate, Clear},
	KindQueue: {Push, Push, Push, PopMin, PopMax, Delete, SetPriority, SetValue, DeleteRange, Clear},
}

// After any operations, a replica has the same rows as the model, frozen copies do not change, and its snapshot
// survives a round trip. A truncated snapshot is rejected.
//
// defects: 41
func TestReplicaMatchesModel(t *testing.T) {
	t.Parallel()
	for kind, acts := range actions {
		t.Run(fmt.Sprint(kind), rapid.MakeCheck(func(t *rapid.T) {
			bound := uint64(0)
			if kind == KindQueue {
				bound = rapid.SampledFrom([]uint64{0, 1, 3}).Draw(t, "bound")
			}
			r, typ := newDeclared(kind, bound)
			m := &model{kind: kind, capacity: int(bound)}
			name := rapid.SampledFrom([]Text{"a", "b", "c", "d", "e"})
			position := rapid.Uint64Range(0, 6)
			type past struct {
				frozen *Frozen
				rows   []string
			}
			var kept []past
			now := int64(1000)
			for v := uint64(2); v < 40; v++ {
				now += rapid.Int64Range(0, 3).Draw(t, "time")
				op := Op{Act: rapid.SampledFrom(acts).Draw(t, "act"), Key: name.Draw(t, "key"), Value: name.Draw(t, "value")}
				switch op.Act {
				case Put:
					op.TTL = rapid.Int64Range(0, 5).Draw(t, "ttl")
				case Push, SetPriority, DeleteRange:
					op.To = name.Draw(t, "to")
				case Insert, Remove:
					op.At = rapid.OneOf(position, rapid.Just(uint64(Last))).Draw(t, "at")
				default:
					op.At, op.With = position.Draw(t, "at"), position.Draw(t, "with")
				}
				if op.Act == Clear && v%4 != 0 {
					continue
				}
				r.Apply(LogPosition{v, now}, &Command{Type: typ, Do: []Op{op}})
				m.apply(now, op)
				f := r.Freeze()
				if got, want := rowsOf(f), m.rows(); !slices.Equal(got, want) {
					t.Fatalf("after %+v: %q, want %q", op, got, want)
				}
				kept = append(kept, past{f, m.rows()})
			}
			for _, p := range kept {
				if got := rowsOf(p.frozen); !slices.Equal(got, p.rows) {
					t.Fatalf("the copy frozen at version %d has %q, want %q", p.frozen.Applied().Version, got, p.rows)
				}
			}
			whole := snapshotOf(t, r)
			again := New(kind)
			if err := again.Restore(strings.NewReader(whole)); err != nil {
				t.Fatal(err)
			}
			if snapshotOf(t, again) != whole {
				t.Fatal("the snapshot changed in a round trip")
			}
			if cut := rapid.IntRange(0, len(whole)-1).Draw(t, "cut"); New(kind).Restore(strings.NewReader(whole[:cut])) == nil {
				t.Fatalf("a snapshot truncated to %d of %d bytes was accepted", cut, len(whole))
			}
		}))
	}
}

// A command is applied atomically, and its result names the condition that failed.
func TestConditions(t *testing.T) {
	t.Parallel()
	r, typ := newDeclared(KindTable, 0)
	one, two := Text("1"), Text("2")
	put := func(key, value Text) Op { return Op{Act: Put, Key: key, Value: value} }
	for i, c := range []struct {
		cmd  Command
		want Result
	}{
		{Command{Type: 99, Do: []Op{put("a", "1")}}, Result{Problem: UnknownTypes}},
		{Command{Type: typ, If: []Check{{Key: "a", Value: &one}}, Do: []Op{put("a", "2")}}, Result{Problem: CheckFailed, Key: "a"}},
		{Command{Type: typ, If: []Check{{Key: "a"}}, Do: []Op{put("a", "1"), put("b", "2")}}, Result{Count: 2, Added: 2}},
		{Command{Type: typ, If: []Check{{Key: "a", Value: &one}, {Key: "b"}}, Do: []Op{put("a", "3")}}, Result{Problem: CheckFailed, OK: true, Value: Value{"2", 1}, Key: "b"}},
		{Command{Type: typ, If: []Check{{Key: "a", Value: &one}, {Key: "b", Value: &two}}, Do: []Op{put("a", "3")}}, Result{OK: true, Value: Value{"1", 1}, Count: 1}},
		{Command{Type: typ, Since: 12, Do: []Op{put("a", "4")}}, Result{Problem: VersionConflict}},
		{Command{Type: typ, Since: 14, Do: []Op{{Act: Delete, Key: "a"}}}, Result{OK: true, Value: Value{"3", 1}, Count: 1}},
	} {
		if got := r.Apply(LogPosition{Version: uint64(10 + i)}, &c.cmd); got != c.want {
			t.Errorf("command %d: %+v, want %+v", i, got, c.want)
		}
	}
	if got, want := rowsOf(r.Freeze()), []string{"b/=2"}; !slices.Equal(got, want) {
		t.Errorf("rows are %q, want %q", got, want)
	}
}

// Fencing tokens increase across restores, and even if the time is unknown or goes backward.
func TestTokensIncrease(t *testing.T) {
	t.Parallel()
	r, typ := newDeclared(KindTable, 0)
	last := uint64(0)
	for i, now := range []int64{0, 0, 500, 500, 100, 501} {
		grant := Command{Type: typ, Do: []Op{{Act: Grant, Value: "me", TTL: 1000}}}
		res := r.Apply(LogPosition{uint64(10 + 2*i), now}, &grant)
		if res.Token <= last {
			t.Fatalf("token %d after %d", res.Token, last)
		}
		last = res.Token
		if again := r.Apply(LogPosition{uint64(10 + 2*i), now}, &grant); again.Token != 0 {
			t.Fatal("a lock that is held was granted")
		}
		r.Apply(LogPosition{uint64(11 + 2*i), now}, &Command{Do: []Op{{Act: Delete}}})
		next := New(KindTable)
		if err := next.Restore(strings.NewReader(snapshotOf(t, r))); err != nil {
			t.Fatal(err)
		}
		r = next
	}
}

// A schema accepts at most maxTypes types and reports TooManyTypes afterwards.
func TestTypesAreBounded(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	r := New(KindTable)
	version := func(i uint64) string { return fmt.Sprintf("postcard/1 {A i64, B%d i64}", i) }
	for i := range uint64(maxTypes + 10) {
		res := r.Apply(LogPosition{Version: i + 1}, &Command{Do: []Op{{Act: Declare, Value: Text(version(i))}}})
		if full := i >= maxTypes; full != (res.Problem == TooManyTypes) {
			t.Fatalf("with %d types: %+v", i, res)
		}
	}
	if n := len(r.Schema().Types); n != maxTypes || r.Schema().Knows(RowType{Value: version(256)}.Digest()) || !r.Schema().Knows(RowType{Value: version(255)}.Digest()) {
		t.Errorf("%d types", n)
	}
}

// The change log has bounded memory and serves only complete commands.
func TestChangeLogIsBounded(t *testing.T) {
	t.Parallel()
	var c changeLog
	for v := uint64(1); v <= 3*maxChanges; v++ {
		for range 1 + v%3 {
			c.add(&Change{Version: v, Kind: ChangePut})
		}
	}
	if c.len > maxChanges || c.size > maxChangeBytes {
		t.Errorf("%d changes of %d bytes are kept", c.len, c.size)
	}
	if _, ok := c.after(c.floor - 1); ok {
		t.Error("dropped changes were not reported as unavailable")
	}
	got, ok := c.after(c.floor)
	if !ok || len(got) != c.len || got[0].Version != c.floor+1 {
		t.Errorf("after %d: %d changes of %d from %d on", c.floor, len(got), c.len, got[0].Version)
	}
	if got, ok := c.after(3 * maxChanges); !ok || len(got) != 0 {
		t.Errorf("%d changes after the last version, want 0", len(got))
	}
	for v := uint64(3*maxChanges + 1); v <= 3*maxChanges+2; v++ {
		c.add(&Change{Version: v, New: Value{Data: strings.Repeat("x", maxChangeBytes)}})
		if got, ok := c.after(v - 1); !ok || len(got) != 1 {
			t.Errorf("the latest large change is not kept: %v %d", ok, len(got))
		}
	}
	if c.len != 1 {
		t.Errorf("%d changes are kept, want only the latest large one", c.len)
	}
}

// The changes that a reader holds stay intact while the change log reuses its blocks.
func TestChangeLogKeepsSharedBlocks(t *testing.T) {
	t.Parallel()
	var c changeLog
	var held []Change
	for v := uint64(1); v <= 3*maxChanges; v++ {
		c.add(&Change{Version: v, Kind: ChangePut})
		if v == maxChanges {
			held, _ = c.after(v - 1)
		}
	}
	if len(held) != 1 || held[0].Version != maxChanges {
		t.Errorf("the reader has %+v, want the change of version %d", held, maxChanges)
	}
}

func FuzzRestore(f *testing.F) {
	for kind := KindTable; kind <= KindKeyedLock; kind++ {
		r, typ := newDeclared(kind, 5)
		for v := uint64(2); v < 6; v++ {
			r.Apply(LogPosition{v, int64(v)}, &Command{Type: typ, Do: []Op{
				{Act: Put, Key: Text(fmt.Sprint(v)), Value: "x", TTL: 100}, {Act: Insert, Value: "y"}, {Act: Push, Key: Text(fmt.Sprint(v)), To: "r", Value: "z"}}})
		}
		f.Add([]byte(snapshotOf(f, r)))
		r.Apply(LogPosition{6, 6}, new(NewCommand(typ, ClaimOp("w", 100, 0), EnqueueOp(Op{Key: "2", To: "r"}, false, 0))))
		f.Add([]byte(snapshotOf(f, r)))
	}
	for _, snapshot := range format7Snapshots(f) {
		f.Add([]byte(snapshot))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for kind := KindTable; kind <= KindKeyedLock; kind++ {
			r := New(kind)
			if r.Restore(bytes.NewReader(data)) != nil {
				continue
			}
			identity := snapshotOf(t, r)
			again := New(kind)
			if err := again.Restore(strings.NewReader(identity)); err != nil || snapshotOf(t, again) != identity {
				t.Fatalf("the restored state does not survive a round trip: %v", err)
			}
			if !reflect.DeepEqual(rowsOf(r.Freeze()), rowsOf(again.Freeze())) {
				t.Fatal("rows differ")
			}
		}
	})
}
