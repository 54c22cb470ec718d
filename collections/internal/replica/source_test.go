package replica

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// write applies a Put with a source in at least Format5, after encoding and decoding it.
func (d *dedupTest) write(t *testing.T, o Identity) Result {
	t.Helper()
	o.Mode, o.ID = BySource, NewRecordID(BySource, o.Name, 0)
	sent := NewCommand(d.typ, Op{Act: Put, Key: "k"})
	sent.Identity, sent.Format = &o, Format5
	sent.Format = max(sent.Format, sent.storedFormat())
	var cmd Command
	encoded, _ := Codec().Append(nil, &sent)
	if err := Codec().Decode(encoded, &cmd); err != nil {
		t.Fatal(err)
	}
	return d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, &cmd)
}

// reload replaces the replica by one that is restored from its snapshot.
func (d *dedupTest) reload(t *testing.T) {
	t.Helper()
	var first, second bytes.Buffer
	d.Freeze().WriteTo(&first)
	d.Replica = New(KindTable)
	if err := d.Restore(bytes.NewReader(first.Bytes())); err != nil {
		t.Fatal(err)
	}
	d.Freeze().WriteTo(&second)
	if !bytes.Equal(first.Bytes(), second.Bytes()) {
		t.Fatal("the restored replica writes another snapshot")
	}
}

func verdict(res Result) string {
	switch {
	case res.Replayed:
		return "duplicate"
	case res.Problem == None:
		return "applied"
	default:
		return map[Problem]string{Forgotten: "forgotten", Missing: "missing", Overlap: "overlap", Reused: "reused"}[res.Problem]
	}
}

func TestSequenceSetsMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sets sequenceSets
		var model [2][42]bool
		for range rapid.IntRange(1, 20).Draw(t, "ranges") {
			set, first := rapid.IntRange(0, 1).Draw(t, "set"), rapid.Uint64Range(0, 30).Draw(t, "first")
			last, id := first+rapid.Uint64Range(0, 10).Draw(t, "length"), RecordID{byte(set)}
			sets.addRange(sequenceRange{id, first, last})
			ranges := 0
			for n := range uint64(len(model[set])) {
				model[set][n] = model[set][n] || first <= n && n <= last
				if model[set][n] && (n == 0 || !model[set][n-1]) {
					ranges++
				}
				if sets.contains(id, n) != model[set][n] {
					t.Fatalf("contains(%d) is %v", n, !model[set][n])
				}
			}
			if gaps := sets.gapsOf(id); gaps != ranges-1 {
				t.Fatalf("%d ranges have %d gaps", ranges, gaps)
			}
		}
	})
}

// A number in a gap that the source no longer tracks is rejected, whichever format the collection had at the limit.
func TestSourceRejectsForgottenNumbers(t *testing.T) {
	for _, early := range []bool{false, true} {
		d := newDedupTest()
		for n := uint64(1); n <= MaxGaps+2; n++ {
			if early {
				d.put(BySource, "s", 2*n, "")
			} else {
				d.write(t, Identity{Name: "s", Sequence: 2 * n})
			}
		}
		if got := verdict(d.put(BySource, "s", 3, "")); got != "forgotten" {
			t.Errorf("early %v: the lowest gap is %s", early, got)
		}
		if _, rejected := d.Recorded(&Identity{Mode: BySource, ID: NewRecordID(BySource, "s", 0), Sequence: 1}); rejected == early {
			t.Errorf("early %v: the number below the first one is rejected: %v", early, rejected)
		}
		for n := uint64(3); n <= MaxGaps+1; n++ { // closes the other gaps
			if got := verdict(d.write(t, Identity{Name: "s", Sequence: 2*n + 1})); got != "applied" {
				t.Fatalf("early %v: number %d is %s", early, 2*n+1, got)
			}
		}
		d.reload(t)
		for n, want := range map[uint64]string{3: "forgotten", 5: "applied", 100: "duplicate"} {
			if got := verdict(d.write(t, Identity{Name: "s", Sequence: n})); got != want {
				t.Errorf("early %v: number %d is %s, want %s", early, n, got, want)
			}
		}
	}
}

func TestItemsOfSeveralHistories(t *testing.T) {
	d := newDedupTest()
	for i, c := range []struct {
		history, offset uint64
		time            int64
		want, meaning   string
	}{
		{1, 1, 10, "applied", "a first item"},
		{2, 4, 60, "applied", "a new item after a restore"},
		{1, 3, 30, "applied", "a late write for an item that the restore has lost"},
		{2, 3, 50, "applied", "a new item at the lost offset"},
		{2, 3, 50, "duplicate", "its repetition"},
		{2, 1, 10, "duplicate", "an inherited item"},
		{2, 2, 20, "applied", "an inherited item without a write"},
		{3, 4, 40, "applied", "an item of a second restore, from a later backup"},
		{3, 3, 30, "duplicate", "the item that only the first restore had lost"},
		{3, 5000, 70, "applied", "an item that reports the earlier ones as finished"},
		{3, 5001, 70, "applied", "an item that makes the source drop their times"},
		{4, 4, 40, "forgotten", "such an item after a third restore"},
		{4, 5000, 70, "duplicate", "a recent item after that restore"},
	} {
		mark := &ItemMark{History: c.history, Time: c.time, Finished: []Range{{0, c.offset - 1}}}
		if got := verdict(d.write(t, Identity{Name: "s", Sequence: c.offset, Item: mark})); got != c.want {
			t.Errorf("%d: %s is %s, want %s", i, c.meaning, got, c.want)
		}
		d.reload(t)
	}
	cmd := NewCommand(0, DeleteSourceOp("s", nil))
	if res := d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, &cmd); res.Count != 3 || d.SourceCount() != 0 || d.dedup.entryCount() != 0 {
		t.Errorf("%d sources are deleted; %d sources and %d entries are left", res.Count, d.SourceCount(), d.dedup.entryCount())
	}
}

// A worker group with skewed keys delivers items to handlers that skip some, fail before or after their write, and leave dead
// letters that are retried at the end. The target applies each write once, and its memory does not grow with the finished items.
func TestItemsTakeEffectOnce(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	total := tier.Pick[uint64](15_000, 120_000, 1_000_000)
	rng, l, target := rand.New(rand.NewPCG(1, 2)), newTestLog(t), newDedupTest()
	l.do(OpenWorkersOp("w", "key", 1), SetRetentionOp(0, -1, true))
	for range total / 1000 {
		l.append(slices.Repeat([]string{""}, 1000)...)
	}
	skips := func(offset uint64) bool { return offset%3 == 0 }
	applied, mostEntries, retried := make([]int, total+1), 0, false
	for claims := 0; ; claims++ {
		req := ClaimRequest{OrderBy: "key", From: l.log().Workers("w").Next}
		for offset := req.From; offset < req.From+64 && l.log().Workers("w").Open() < 10_000; offset++ {
			req.Keys = append(req.Keys, offset%2*(1+offset%1000)) // every second item has key 0
		}
		jobs := l.claim(req, 64).Jobs
		if w := l.log().Workers("w"); len(jobs) == 0 && w.Next > total {
			if retried {
				break
			}
			retried = true
			l.at.Time += int64(72 * time.Hour)
			l.do(Op{Act: RetryFailed, Key: Text(JobKey("w", 0))})
		}
		for _, j := range jobs {
			ref, fate := JobRef{JobKey("w", j.Offset), j.Token}, rng.IntN(100)
			if fate != 0 && !skips(j.Offset) {
				mark := &ItemMark{Finished: l.log().Workers("w").Finished(rng.Uint64())}
				switch got := verdict(target.write(t, Identity{Name: "s", Sequence: j.Offset, Item: mark})); got {
				case "applied":
					applied[j.Offset]++
				case "forgotten":
					t.Fatalf("the unfinished item %d is forgotten", j.Offset)
				}
			}
			switch {
			case fate < 2 && !retried && j.Offset%8 < 2:
				l.do(FailOp(ref, "", true))
			case fate < 5:
				l.do(ReleaseUntriedOp(ref, 0))
			default:
				l.do(CompleteOp(ref))
			}
		}
		mostEntries = max(mostEntries, target.dedup.entryCount())
		if claims%4000 == 100 {
			l.restore()
			target.reload(t)
		}
	}
	for offset := uint64(1); offset <= total; offset++ {
		if n := applied[offset]; n > 1 || n == 0 != skips(offset) {
			t.Fatalf("the write of item %d was applied %d times", offset, n)
		}
	}
	if n := target.dedup.entryCount(); mostEntries > 22_000 || n > MaxGaps+recentItems+100 {
		t.Errorf("the target had up to %d entries for 10,000 open items, and has %d for none", mostEntries, n)
	}
}

func TestItemsBeyondTheLimitAreRejected(t *testing.T) {
	tier.Need(t, tier.Long, "it needs a million items")
	d := newDedupTest()
	for n := range uint64(maxItemEntries / 2) {
		d.write(t, Identity{Name: "s", Sequence: 2*n + 1, Item: new(ItemMark)})
	}
	next := Identity{Name: "s", Sequence: 2, Item: new(ItemMark)}
	if res := d.write(t, next); res.Problem != TooManyGaps {
		t.Errorf("got %+v at the limit", res)
	}
	next.Item.Finished = []Range{{3, 1000}}
	if got := verdict(d.write(t, next)); got != "applied" {
		t.Errorf("after items have finished, the write is %s", got)
	}
}

// The bytes are stored in logs, and earlier releases must reject them instead of executing a part.
func TestEncodingOfFormat5(t *testing.T) {
	for want, identity := range map[string]*Identity{
		"00000001520000000000000000020500000204":                                                      nil,
		"000000015200000000000000000205010300000000000000000000000000000000070000000173060" + "01a04": {Mode: BySource, Name: "s", Sequence: 7, After: 6},
	} {
		cmd := NewCommand(0, Op{Act: DeleteSource})
		cmd.Identity, cmd.Format = identity, Format5
		encoded, _ := Codec().Append(nil, &cmd)
		var decoded Command
		if err := Codec().Decode(encoded, &decoded); err != nil || fmt.Sprintf("%x", encoded) != want || !reflect.DeepEqual(decoded, cmd) {
			t.Errorf("%x decodes as %+v, %v", encoded, decoded, err)
		}
		if Codec().(commandCodec).Codec.Decode(encoded, new(Command)) == nil {
			t.Errorf("the generic codec accepts %x", encoded)
		}
	}
}

// A number counts as accepted for Identity.After if it was or may have been applied. A deletion leaves nothing of the source.
func TestSourceWithForgottenNumbers(t *testing.T) {
	d := newDedupTest()
	d.write(t, Identity{Name: "s", Sequence: 5})
	d.write(t, Identity{Name: "s", Sequence: 6})
	d.write(t, Identity{Name: "s", Sequence: 7})
	d.dedup.forget(sequenceRange{NewRecordID(BySource, "s", 0), 2, 5})
	for _, c := range []struct {
		sequence, after uint64
		want            string
	}{{4, 0, "forgotten"}, {5, 0, "duplicate"}, {10, 9, "missing"}, {10, 7, "applied"}, {11, 4, "applied"}} {
		if got := verdict(d.write(t, Identity{Name: "s", Sequence: c.sequence, After: c.after})); got != c.want {
			t.Errorf("number %d after %d is %s, want %s", c.sequence, c.after, got, c.want)
		}
	}
	d.applyStep(jobMark(1), "")
	d.applyStep(jobMark(2, Range{1, 1}), "")
	d.Apply(LogPosition{Version: d.Applied().Version + 1}, new(NewCommand(0, DeleteSourceOp("s", nil), DeleteSourceOp("c", nil))))
	d.Apply(LogPosition{Version: d.Applied().Version + 1}, &Command{Format: Format5, Identity: &Identity{Mode: ByKey}})
	if n := d.dedup.entryCount() + d.dedup.sources.Len() + d.dedup.steps.byKey.Len() + d.SourceCount(); n != 0 {
		t.Errorf("%d entries are left", n)
	}
}

// The list has each source of a user once, and can be continued after any of them.
func TestSources(t *testing.T) {
	d := newDedupTest()
	if _, ok := d.LastSequence(RecordID{}); ok {
		t.Error("a collection without deduplication has a source")
	}
	item := func(name string, offset uint64) Identity {
		return Identity{Name: name, Sequence: offset, Item: &ItemMark{History: 1}}
	}
	d.write(t, Identity{Name: "plain", Sequence: 3})
	d.write(t, item("items", 4))
	d.put(ByKey, "key", 0, "")
	for _, cmd := range slices.Concat(DeclineCommands(new(item("items", 5))), DeclineCommands(new(item("declined", 6)))) {
		cmd.Format = Format5
		d.Apply(LogPosition{Version: d.Applied().Version + 1}, &cmd)
	}
	d.Apply(LogPosition{Version: d.Applied().Version + 1}, &Command{Identity: &Identity{Mode: BySource, ID: ConfigurationSource}})
	all, last := slices.Collect(d.Sources(nil)), make(map[string]uint64)
	for i, s := range all {
		last[s.Name] = s.Last
		if rest := slices.Collect(d.Sources(s.ID[:])); !slices.Equal(rest, all[i+1:]) {
			t.Errorf("%v follow %v, want %v", rest, s, all[i+1:])
		}
	}
	if want := map[string]uint64{"plain": 3, "items": 4, "declined": 0}; len(all) != len(want) || !reflect.DeepEqual(last, want) {
		t.Errorf("got %v, want %v", all, want)
	}
}

// A source with few gaps forgets its finished items exactly when the collection reaches its limit.
func TestItemsAreForgottenAtTheLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it needs a million entries")
	d := newDedupTest()
	d.write(t, Identity{Name: "s", Sequence: 1, Item: new(ItemMark)})
	for n := uint64(0); d.dedup.entryCount() < maxRanges-1; n++ {
		d.dedup.itemTimes.Load(itemKey(RecordID{0: 0xff, 1: 0xff}, n), 0)
	}
	for i, want := range []bool{false, true} { // each write adds one time
		d.write(t, Identity{Name: "s", Sequence: uint64(2 + i), Item: &ItemMark{Finished: []Range{{10, 20}}}})
		if _, rejected := d.Recorded(&Identity{Mode: BySource, Name: "s", Sequence: 15, Item: new(ItemMark)}); rejected != want {
			t.Errorf("after write %d, a finished item is rejected: %v", i, rejected)
		}
	}
}
