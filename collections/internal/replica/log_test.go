package replica

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// memoryParts is a PartStore.
type memoryParts map[uint64][]byte

func (p memoryParts) Put(key uint64, data []byte) { p[key] = data }
func (p memoryParts) Delete(key uint64)           { delete(p, key) }

func (p memoryParts) read(key uint64, position, size int) ([]byte, error) {
	buf := make([]byte, size)
	_, err := bytes.NewReader(p[key]).ReadAt(buf, int64(position))
	return buf, err
}

// testLog applies each command to two replicas. The second one is restored from a snapshot now and then.
type testLog struct {
	t        *testing.T
	replicas [2]*Replica
	at       LogPosition
}

var logType = RowType{Value: "postcard/1 string"}

func newTestLog(t *testing.T) *testLog {
	l := &testLog{t: t, at: LogPosition{Time: int64(time.Hour)}}
	for i := range l.replicas {
		l.replicas[i] = New(KindLog)
		l.replicas[i].Log().Store = memoryParts{}
	}
	l.do(DeclareOp(logType, 0))
	return l
}

func (l *testLog) log() *Log          { return l.replicas[1].Log() }
func (l *testLog) parts() memoryParts { return l.log().Store.(memoryParts) }

func (l *testLog) do(ops ...Op) Result {
	l.t.Helper()
	cmd := NewCommand(0, ops...)
	if len(ops) > 0 && (ops[0].Act == Append || ops[0].Act == AppendIf) {
		cmd.Type = logType.Digest()
	}
	cmd.Format = cmd.storedFormat()
	l.at.Version++
	res, other := l.replicas[0].Apply(l.at, &cmd), l.replicas[1].Apply(l.at, &cmd)
	if res != other {
		l.t.Fatalf("the results differ: %+v and %+v", res, other)
	}
	return res
}

func (l *testLog) append(values ...string) Result {
	var items []byte
	for _, v := range values {
		items = AppendItem(items, []byte(v))
	}
	return l.do(AppendOp(Text(items), ""))
}

// restore checks that the replicas are equal, and replaces the second one by its snapshot.
func (l *testLog) restore() {
	l.t.Helper()
	var snapshots [2]bytes.Buffer
	for i, r := range l.replicas {
		if _, err := r.Freeze().WriteTo(&snapshots[i]); err != nil {
			l.t.Fatal(err)
		}
	}
	if !bytes.Equal(snapshots[0].Bytes(), snapshots[1].Bytes()) || !maps.EqualFunc(l.parts(), l.replicas[0].Log().Store.(memoryParts), bytes.Equal) {
		l.t.Fatal("the replicas differ")
	}
	r := New(KindLog)
	r.Log().Store = l.parts()
	if err := r.Restore(&snapshots[1]); err != nil || r.Size() != l.replicas[0].Size() {
		l.t.Fatalf("Restore returned %v and the size %d, want %d", err, r.Size(), l.replicas[0].Size())
	}
	l.replicas[1] = r
}

func (l *testLog) claim(req ClaimRequest, n int) (claims Claims) {
	l.t.Helper()
	req.Leases = slices.Repeat([]time.Duration{10 * time.Second}, n)
	if err := wirefmt.Decode([]byte(l.do(ClaimItemsOp("w", "node", &req)).Key), &claims); err != nil {
		l.t.Fatal(err)
	}
	return claims
}

// Reads and searches agree with a plain slice under random appends and changes of the limits.
func TestLogMatchesModel(t *testing.T) {
	for seed := range uint64(tier.Pick(6, 40, 400)) {
		rng, l := rand.New(rand.NewPCG(seed, 1)), newTestLog(t)
		values, times := []string{""}, []int64{0} // by offset
		for range 200 {
			l.at.Time += int64(rng.IntN(3)) * int64(time.Second)
			switch rng.IntN(20) {
			case 0:
				l.do(SetRetentionOp([]int64{-1, 0, 2000, 100 << 10, 1 << 20}[rng.IntN(5)], []time.Duration{-1, 0, 20 * time.Second}[rng.IntN(3)], true))
			case 1:
				l.do()
				l.restore()
			default:
				first, size := len(values), []int{1, 100, 3000}[rng.IntN(3)]
				for range 1 + rng.IntN(30) {
					values, times = append(values, strings.Repeat(fmt.Sprint(len(values)%10), rng.IntN(size))), append(times, l.at.Time)
				}
				res, v := l.append(values[first:]...), l.log().View()
				if res.Token != uint64(first) || res.Count != len(values)-first || v.Floor() > res.Token {
					t.Fatalf("seed %d: the append at %d returned %+v, and the floor is %d", seed, first, res, v.Floor())
				}
				if v.KeepBytes > 0 && v.Bytes() > v.KeepBytes && len(v.parts) > 0 && v.parts[0].next <= res.Token {
					t.Fatalf("seed %d: the log has %d of %d bytes", seed, v.Bytes(), v.KeepBytes)
				}
			}
			if err := checkView(l, rng, values, times); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		l.restore()
	}
}

func checkView(l *testLog, rng *rand.Rand, values []string, times []int64) error {
	v, read := l.log().View(), l.parts().read
	search := func(t int64) uint64 {
		i, _ := slices.BinarySearch(times, t)
		return max(uint64(i), v.Floor())
	}
	want := v.Floor()
	if v.KeepFor > 0 {
		want = search(l.at.Time - int64(v.KeepFor) + 1)
	}
	if got, err := v.Oldest(read, l.at.Time); got != want || err != nil || len(l.parts()) != len(v.parts) {
		return fmt.Errorf("the oldest offset is %d, %v, want %d; %d of %d parts are stored", got, err, want, len(l.parts()), len(v.parts))
	}
	if v.Floor() == v.Next() {
		return nil
	}
	from := v.Floor() + rng.Uint64N(v.Next()-v.Floor())
	if got, err := v.Retained(read, from, l.at.Time); got != max(from, want) || err != nil {
		return fmt.Errorf("the first retained offset from %d on is %d, %v, want %d", from, got, err, max(from, want))
	}
	if got, err := v.Search(read, times[from]); max(got, v.Floor()) != search(times[from]) || err != nil {
		return fmt.Errorf("the search for the time of %d returned %d, %v", from, got, err)
	}
	if got, err := v.TimeBefore(read, from); got != times[from-1] || err != nil {
		return fmt.Errorf("the time before %d is %d, %v", from, got, err)
	}
	records, err := v.Records(read, from, from+1+rng.Uint64N(100), rng.IntN(100<<10))
	next := from
	for r, item := range records.Items() {
		if item.Offset > next || string(item.Value) != values[item.Offset] || r.Time != times[item.Offset] {
			return fmt.Errorf("offset %d is wrong", item.Offset)
		}
		next = max(next, item.Offset+1)
	}
	if next == from {
		return errors.Join(fmt.Errorf("the records lack offset %d", from), err)
	}
	return nil
}

// Under random results, expired leases and trimming, each item ends in exactly one way and keys stay in order.
func TestWorkersMatchModel(t *testing.T) {
	for seed := range uint64(tier.Pick(10, 100, 2000)) {
		rng, l := rand.New(rand.NewPCG(seed, 2)), newTestLog(t)
		l.do(SetRetentionOp(0, []time.Duration{0, 40 * time.Second}[seed%2], true), OpenWorkersOp("w", "key", 1))
		var keys []uint64 // by offset - 1
		var held []JobRef
		completed, latest, reported := make(map[uint64]bool), make(map[uint64]uint64), uint64(0)
		claim := func() {
			next := l.log().Workers("w").Next
			claims := l.claim(ClaimRequest{OrderBy: "key", From: next, Keys: keys[next-1:], MaxAttempts: 3}, 1+rng.IntN(3))
			reported += claims.Lost
			for _, c := range claims.Jobs {
				key := keys[c.Offset-1]
				if completed[c.Offset] || c.Offset < latest[key] || c.Offset < l.log().Floor() {
					t.Fatalf("seed %d: offset %d was claimed after offset %d, its completion or its removal", seed, c.Offset, latest[key])
				}
				latest[key], held = c.Offset, append(held, JobRef{JobKey("w", c.Offset), c.Token})
			}
		}
		settle := func(op func(JobRef) Op) {
			i := rng.IntN(len(held))
			ref := held[i]
			res := l.do(op(ref))
			if _, offset := SplitJobKey(ref.Key); op(ref).Act == Complete && res.OK {
				completed[offset] = true
			}
			if op(ref).Act != Extend {
				held = slices.Delete(held, i, i+1)
			}
		}
		for range 400 {
			switch l.at.Time += int64(rng.IntN(1500)) * millisecond; rng.IntN(10) {
			case 0, 1:
				keys = append(keys, rng.Uint64N(4))
				l.append("item")
			case 2, 3, 4:
				claim()
			case 5:
				l.do()
				l.restore()
			default:
				if len(held) > 0 {
					settle([]func(JobRef) Op{
						CompleteOp, func(j JobRef) Op { return FailOp(j, "error", j.Token%4 == 0) },
						func(j JobRef) Op { return ExtendOp(j, 5*time.Second) }, func(j JobRef) Op { return ReleaseUntriedOp(j, 0) },
					}[rng.IntN(4)])
				}
			}
			live := make(map[uint64]bool)
			for j := range l.log().Workers("w").Queue().Jobs() {
				if _, offset := SplitJobKey(j.Key); j.Job.State != JobFailed {
					if live[keys[offset-1]] {
						t.Fatalf("seed %d: the key of offset %d has two jobs", seed, offset)
					}
					live[keys[offset-1]] = true
				}
			}
		}
		for range 3 * len(keys) {
			l.at.Time += int64(time.Second)
			for claim(); len(held) > 0; {
				settle(CompleteOp)
			}
		}
		w := l.log().Workers("w")
		if failed := w.Queue().Len(); w.Open() > 0 || reported != w.Lost || len(completed)+failed+int(w.Lost) != len(keys) {
			t.Errorf("seed %d: of %d items, %d are open, %d completed, %d failed, %d lost and %d reported",
				seed, len(keys), w.Open(), len(completed), failed, w.Lost, reported)
		}
	}
}

// The conversion of a log marks the items that were admitted before it, whose keys may have had another hash.
func TestConversionMarksOpenItems(t *testing.T) {
	const key = 7
	l := newTestLog(t)
	l.do(OpenWorkersOp("w", "key", 1))
	l.append("before")
	job := l.claim(ClaimRequest{OrderBy: "key", From: 1, Keys: []uint64{key}}, 1).Jobs[0]
	l.at.Version++
	for _, r := range l.replicas {
		r.Apply(l.at, &Command{Format: LatestFormat})
	}
	l.append("after")
	l.claim(ClaimRequest{OrderBy: "key", From: 2, Keys: []uint64{key}}, 1)
	l.restore()
	if !l.log().Workers("w").HasOpenFromEarlierFormat(key) {
		t.Error("the first item is not marked")
	}
	l.do(CompleteOp(JobRef{JobKey("w", job.Offset), job.Token}))
	if l.log().Workers("w").HasOpenFromEarlierFormat(key) {
		t.Error("the second item is marked")
	}
}

func TestWorkersBoundOpenItems(t *testing.T) {
	tier.Need(t, tier.CI, "admits 100,000 items")
	l := newTestLog(t)
	l.append(make([]string, MaxOpen+10)...)
	l.do(OpenWorkersOp("w", "key", 1))
	for from := uint64(1); from < MaxOpen+10; from += MaxAdmitted {
		l.claim(ClaimRequest{OrderBy: "key", From: from, Keys: make([]uint64, MaxAdmitted)}, 1)
	}
	if w := l.log().Workers("w"); w.Open() != MaxOpen || w.Queue().Len() != 1 {
		t.Errorf("%d items are open, and %d are jobs", w.Open(), w.Queue().Len())
	}
}

func TestLogSealsByAge(t *testing.T) {
	for _, c := range []struct {
		size         int
		keepFor, due time.Duration
	}{
		{size: 100},
		{size: quietTailSize, due: quietTailAge},
		{size: 100, keepFor: 8 * time.Hour, due: time.Hour},
		{size: 100, keepFor: time.Millisecond, due: time.Second},
	} {
		l := newTestLog(t)
		l.do(SetRetentionOp(-1, c.keepFor, true))
		l.append(strings.Repeat("x", c.size))
		if due := time.Duration(max(l.replicas[1].NextDue()-l.at.Time, 0)); due != c.due {
			t.Errorf("%+v: the tail is due after %v", c, due)
		}
		l.at.Time += int64(c.due)
		l.do()
		if (l.log().tail.size == 0) != (c.due != 0) {
			t.Errorf("%+v: the tail has %d bytes", c, l.log().tail.size)
		}
	}
}

func TestLogClear(t *testing.T) {
	l := newTestLog(t)
	l.do(SetRetentionOp(8000, -1, true), OpenWorkersOp("w", "", 1), SeekOp(SeekCursor, "c", 1, false))
	l.append(slices.Repeat([]string{strings.Repeat("x", 100)}, 30)...)
	l.do(Op{Act: Clear})
	l.restore()
	_, hasCursor := l.log().Cursor("c")
	if log := l.log(); len(l.parts()) > 0 || log.len() > 0 || log.Bytes() > 0 || hasCursor || log.Workers("w") != nil || log.KeepBytes != DefaultKeepBytes {
		t.Errorf("after Clear, the log is %+v", log.View())
	}
	if res := l.append("a"); res.Token != 31 {
		t.Errorf("the next offset is %d", res.Token)
	}
}

// A merge proposes the commands of one history again in another, where their offsets refer to other items.
func TestLogIgnoresOffsetsOfOtherHistories(t *testing.T) {
	l := newTestLog(t)
	for _, r := range l.replicas {
		r.SetHistory(NewHistory("winner", nil))
	}
	l.append("a", "b")
	reader := CursorRef{Name: "c", Proof: strings.Repeat("p", ProofSize), History: NewHistory("loser", nil).Number()}
	l.do(AcquireCursorOp(reader, "node", time.Minute, 1), OpenWorkersOp("w", "", 1))
	if res := l.do(CommitCursorOp(reader, 2, 0)); res.Problem != ClaimLost {
		t.Errorf("the commit returned %+v", res)
	}
	if claims := l.claim(ClaimRequest{History: reader.History, Floor: 3}, 1); len(claims.Jobs) > 0 || l.log().Floor() != 1 {
		t.Errorf("the claim returned %+v, and the floor is %d", claims, l.log().Floor())
	}
}

// No operation makes a replica panic, or write a snapshot that it cannot restore.
func FuzzLogOps(f *testing.F) {
	for act := Append; act <= Peek; act++ {
		f.Add(uint8(act), "w", "\x01a\x05b", uint64(1<<63), int64(-1))
		f.Add(uint8(act), "w", strings.Repeat("\x00", ProofSize), uint64(2), int64(1<<63-1))
	}
	f.Add(uint8(Retry), JobKey("w", 1), "", uint64(0), int64(0))
	f.Fuzz(func(t *testing.T, act uint8, key, value string, at uint64, ttl int64) {
		l := newTestLog(t)
		l.append("a", "b")
		l.do(OpenWorkersOp("w", "", 1))
		l.claim(ClaimRequest{}, 1)
		l.do(Op{Act: Action(act), Key: Text(key), To: Text(key), Value: Text(value), At: at, With: at, TTL: ttl})
		l.restore()
		_, _, _ = Records(value).Cut()
	})
}
