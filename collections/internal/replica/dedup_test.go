package replica

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// dedupTest applies writes to a table whose clock the test advances.
type dedupTest struct {
	*Replica
	typ uint64
	now time.Duration
}

func newDedupTest() *dedupTest {
	r, typ := newDeclared(KindTable, 0)
	return &dedupTest{r, typ, time.Hour}
}

func (d *dedupTest) put(mode IdentityMode, name string, sequence uint64, value string) Result {
	cmd := NewCommand(d.typ, Op{Act: Put, Key: "k", Value: Text(value)})
	cmd.Identity = &Identity{Mode: mode, ID: NewRecordID(mode, name, 0), Sequence: sequence}
	return d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, &cmd)
}

// A model with plain sets predicts which commands are executed and what the repetitions return, also across snapshots.
func TestDeduplicationMatchesModel(t *testing.T) {
	type modelRecord struct {
		accepted map[uint64]bool
		highest  uint64
		first    Result
		at       time.Duration
	}
	rapid.Check(t, func(t *rapid.T) {
		d, model := newDedupTest(), make(map[string]*modelRecord)
		for i := range rapid.IntRange(1, 60).Draw(t, "commands") {
			d.now += rapid.SampledFrom([]time.Duration{0, 0, time.Second, RecordTTL / 2}).Draw(t, "delay")
			mode := rapid.SampledFrom([]IdentityMode{ByKey, BySlot, BySource}).Draw(t, "mode")
			name, sequence := fmt.Sprint(mode, rapid.IntRange(0, 1).Draw(t, "name")), uint64(0)
			if mode != ByKey {
				sequence = rapid.SampledFrom([]uint64{0, 1, 2, 3, 4, 6, Last - 1, Last}).Draw(t, "sequence")
			}
			m := model[name]
			if m == nil || mode != BySource && d.now-m.at >= RecordTTL {
				m = &modelRecord{accepted: make(map[uint64]bool)}
				model[name] = m
			}
			value := strings.Repeat(fmt.Sprint(i), rapid.SampledFrom([]int{1, 100}).Draw(t, "size"))
			res := d.put(mode, name, sequence, value)
			stored, _ := d.Value("k")
			if repeated := m.accepted[sequence]; res.Replayed != repeated || (stored.Data == value) == repeated {
				t.Fatalf("command %d: repeated is %v, but the result is %+v and the value is %q", i, repeated, res, stored.Data)
			}
			switch {
			case !res.Replayed:
				m.accepted[sequence], m.at = true, d.now
				if sequence >= m.highest {
					m.highest, m.first = sequence, res
					m.first.Replayed, m.first.FirstVersion = true, d.Applied().Version
				}
			case sequence == m.highest && res != m.first, sequence != m.highest && res.Problem != Duplicate:
				t.Fatalf("command %d: got %+v; the result of sequence %d was %+v", i, res, m.highest, m.first)
			}
			if rapid.IntRange(0, 9).Draw(t, "restore") == 0 {
				before, restored := snapshotOf(t, d.Replica), New(KindTable)
				if err := restored.Restore(strings.NewReader(before)); err != nil || snapshotOf(t, restored) != before {
					t.Fatalf("the snapshot does not round-trip: %v", err)
				}
				if got, want := restored.dedup.accepted.gaps.Values(), d.dedup.accepted.gaps.Values(); !reflect.DeepEqual(got, want) {
					t.Fatalf("the restored gap counts are %v, want %v", got, want)
				}
				if restored.dedup.largeBytes != d.dedup.largeBytes || restored.dedup.large.Len() != d.dedup.large.Len() {
					t.Fatalf("the large results have %d bytes, and %d after a restore", d.dedup.largeBytes, restored.dedup.largeBytes)
				}
				d.Replica = restored
			}
		}
	})
}

func TestRecordDecodeMatchesFields(t *testing.T) {
	want := record{RecordID{1, 15: 2}, BySlot, Last, 300, LogPosition{400, 500}, Result{
		Problem: Duplicate, OK: true, Value: Value{"value", 200}, Key: "key", Priority: "p", Count: 600, Added: 700, Token: 800, Turn: 900,
	}}
	var got record
	got.decode(packed(new(dedupTable).encode(&want)))
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestLargeResultsAreDroppedButNotRepeated(t *testing.T) {
	d, large := newDedupTest(), strings.Repeat("x", 1<<20)
	for i := range maxLargeResults>>20 + 2 {
		d.now++
		d.put(ByKey, fmt.Sprint(i), 0, large)
	}
	if res := d.put(ByKey, "1", 0, "again"); res.Problem != ResultDropped || !res.Replayed {
		t.Errorf("the oldest large result has the problem %d", res.Problem)
	}
	if res := d.put(ByKey, "2", 0, "again"); res.Problem != None || res.Value.Data != large {
		t.Errorf("the next result has the problem %d and %d bytes", res.Problem, len(res.Value.Data))
	}
	d.put(ByKey, "last", 0, "")
	if cap(d.dedup.buffer) > maxBufferSize || d.dedup.scratch != (record{}) {
		t.Error("the scratch space keeps a large result")
	}
}

func TestDeduplicationLimits(t *testing.T) {
	tier.Need(t, tier.CI, "it fills the table with 500,000 records")
	d := newDedupTest()
	for i := range MaxRecords {
		d.put(ByKey, fmt.Sprint(i), 0, "")
		if i < MaxSources {
			d.put(BySource, fmt.Sprint(i), 0, "")
		}
	}
	d.now += MinRecordTTL - 1
	for _, c := range []struct {
		mode IdentityMode
		name string
		want Problem
	}{{ByKey, "new", TooManyRecords}, {BySlot, "new", TooManyRecords}, {BySource, "new", TooManySources}, {ByKey, "7", None}, {BySource, "7", None}} {
		if got := d.put(c.mode, c.name, 1, "").Problem; got != c.want {
			t.Errorf("mode %d, name %s: got the problem %d, want %d", c.mode, c.name, got, c.want)
		}
	}
	d.now++
	if d.put(ByKey, "new", 0, "").Problem != None {
		t.Error("a record that is a minute old does not make room")
	}
	for d.NextCleanup() != 0 {
		d.Apply(LogPosition{d.Applied().Version + 1, d.NextCleanup()}, &Command{})
	}
	if n := d.dedup.records.Len(); n != MaxSources {
		t.Errorf("%d records remain, want only the records of the sources", n)
	}
}

// Internal sources take no room from Format10 on. Below it they must, because v0.15 applies the same commands.
func TestInternalSourcesAndLimit(t *testing.T) {
	for format, exempt := range map[Format]bool{Format9: false, Format10: true} {
		d := newDedupTest()
		d.raiseFormat(format)
		write := func(id RecordID, sequence uint64) Problem {
			cmd := Command{Identity: &Identity{Mode: BySource, ID: id, Sequence: sequence}}
			return d.Apply(LogPosition{d.Applied().Version + 1, int64(d.now)}, &cmd).Problem
		}
		for _, sequence := range []uint64{2, 3, 1} { // adds, overwrites and replaces the records
			write(ConfigurationSource, sequence)
			write(optionSources[SettingKeepBytes], sequence)
		}
		var snapshot bytes.Buffer
		restored := New(KindTable)
		if _, err := d.Freeze().WriteTo(&snapshot); err != nil {
			t.Fatal(err)
		}
		if err := restored.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		if counts := [...]int{d.SourceCount(), d.Freeze().SourceCount(), restored.SourceCount()}; counts != [3]int{} {
			t.Errorf("format %d: a replica, its copy and its snapshot have %v sources", format, counts)
		}
		for i := range uint64(MaxSources - 2) {
			d.dedup.records.Set(itemKey(RecordID{}, i), "")
		}
		got := [...]bool{
			d.put(BySource, "plain", 1, "").Problem == None,
			d.applyStep(jobMark(1), "").Problem == None,
			write(optionSources[SettingKeepFor], 1) == None,
			d.put(BySource, "one more", 1, "").Problem == None,
		}
		if want := [...]bool{exempt, exempt, exempt, false}; got != want {
			t.Errorf("format %d: the accepted writes are %v, want %v", format, got, want)
		}
	}
}

// Earlier releases use the generic codec, which must reject the whole command instead of dropping its Identity.
func TestIdentityEncoding(t *testing.T) {
	generic := codec.Must(codec.For[Command]())
	for _, ops := range [][]Op{nil, {{Act: Put, Key: "k"}}, {{Act: Enqueue}, {Act: Delete}}} {
		want := NewCommand(1, ops...)
		want.Identity = &Identity{Mode: BySlot, ID: RecordID{1}, Sequence: Last, Digest: Last, Echo: true}
		b, err := Codec().Append(nil, &want)
		var got Command
		if err != nil || Codec().Decode(b, &got) != nil || *got.Identity != *want.Identity || got.Managed != want.Managed || len(got.Do) != len(ops) {
			t.Errorf("%+v is decoded as %+v (%v)", want, got, err)
		}
		if generic.Decode(b, &got) == nil {
			t.Errorf("the generic codec accepts %+v", want)
		}
	}
}

// Replicas must agree on the command that removes a record.
func TestRecordExpiry(t *testing.T) {
	for delay, kept := range map[time.Duration]bool{slotTimeStep - 1: false, slotTimeStep: true} {
		d := newDedupTest()
		d.put(BySlot, "s", 1, "")
		d.now += delay
		d.put(BySlot, "s", 2, "")
		d.now += RecordTTL - delay
		if res := d.put(BySlot, "s", 2, ""); res.Replayed != kept {
			t.Errorf("a slot's second command after %v: got %+v", delay, res)
		}
	}

	d := newDedupTest()
	for i := range maxExpiriesPerCommand + 1 {
		d.put(ByKey, fmt.Sprint(i), 0, "")
	}
	d.Apply(LogPosition{d.Applied().Version + 1, d.NextCleanup()}, &Command{})
	if n := d.dedup.records.Len(); n != 1 {
		t.Errorf("one command leaves %d records, want 1", n)
	}
	d.now = math.MaxInt64
	d.put(ByKey, "last", 0, "")
	if due := d.NextCleanup(); due != 0 {
		t.Errorf("a record at the end of time is due at %d", due)
	}
}
