package replica

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Requests that differ in one field have different digests.
func TestRequestDigest(t *testing.T) {
	requests := []Command{
		{}, {If: []Check{{}}}, {If: []Check{{}, {}}}, {If: []Check{{Key: "x"}}}, {If: []Check{{Value: new(Text)}}}, {If: []Check{{Value: new(Text("x"))}}},
	}
	for _, op := range []Op{{}, {Act: Edit}, {Key: "x"}, {To: "x"}, {Value: "x"}, {At: 1}, {With: 1}, {TTL: 1}} {
		requests = append(requests, Command{Do: []Op{op}})
	}
	seen := make(map[uint64]Command)
	for _, c := range requests {
		if other, ok := seen[c.RequestDigest()]; ok {
			t.Errorf("%+v and %+v have the same digest", other, c)
		}
		seen[c.RequestDigest()] = c
	}
	if _, ok := seen[new(NewCommand(0, Op{Act: Edit, TTL: 1})).RequestDigest()]; !ok {
		t.Error("the TTL of an Edit changes the digest")
	}
}

// A repetition gets the first result, unless its identity stays unused after that result.
func TestRepetitionAfterEachOutcome(t *testing.T) {
	claimItems := ClaimItemsOp("w", "node", &ClaimRequest{Leases: []time.Duration{time.Hour}})
	outcomes := []struct {
		name string
		kind Kind
		cmd  Command
	}{
		{"a write", KindTable, Command{Do: []Op{{Act: Put}}}},
		{"no operation", KindTable, Command{}},
		{"a false condition", KindTable, Command{If: []Check{{Key: "a"}}}},
		{"a conflict", KindTable, Command{Since: 1}},
		{"a lost claim", KindQueue, Command{Do: []Op{CompleteOp(JobRef{}), {Act: Push}}}},
		{"a wrong offset", KindLog, Command{Do: []Op{AppendIfOp(9, "", "")}}},
		{"a grant", KindTable, Command{Do: []Op{{Act: Grant}}}},
		{"a held lock", KindTable, Command{Do: []Op{{Act: Grant, Key: "a"}}}},
		{"no job", KindQueue, Command{Do: []Op{ClaimOp("", 0, 0)}}},
		{"an item", KindLog, Command{Do: []Op{claimItems}}},
		{"no item", KindLog, Command{Do: []Op{ClaimItemsOp("w", "node", new(ClaimRequest))}}},
	}
	for name, c := range map[string]struct {
		identity Identity
		recorded string // has an x for each outcome that is recorded
	}{
		"a slot":     {Identity{Mode: BySlot, Tentative: true}, "xxxxxxxxxxx"},
		"a key":      {Identity{Mode: ByKey}, "xxx.x.xxxxx"},
		"a source":   {Identity{Mode: BySource}, "xxx.x.xxxxx"},
		"a step":     {Identity{Mode: BySource, Step: new(StepMark)}, "xxx.xxxxxxx"},
		"an attempt": {Identity{Mode: ByKey, Tentative: true}, "xx....x..x."},
		"an item":    {Identity{Mode: BySource, Item: new(ItemMark)}, "xx....x..x."},
		"a batch":    {Identity{Mode: BySource, Batch: new(BatchMark)}, "xx....x..x."},
	} {
		for i, outcome := range outcomes {
			f, cmd := newFixture(outcome.kind, time.Hour).fill(), outcome.cmd
			cmd.Identity = &c.identity
			first := f.run(&cmd)
			predicted, recorded := f.Recorded(cmd.Identity)
			second := f.run(&cmd)
			if want := c.recorded[i] == 'x'; second.Replayed != want || recorded != want {
				t.Errorf("%s after %s: Recorded is %v, and the result is %+v", name, outcome.name, recorded, second)
			}
			if recorded && (second != predicted || second.Problem != first.Problem || second.Token != first.Token) {
				t.Errorf("%s after %s: got %+v, then %+v; Recorded has returned %+v", name, outcome.name, first, second, predicted)
			}
		}
	}
}

// Only keys and the slots of remote callers compare the digests of their requests.
func TestRepetitionWithAnotherDigest(t *testing.T) {
	for _, c := range []struct {
		mode   IdentityMode
		digest uint64
		want   Problem
	}{{ByKey, 1, None}, {ByKey, 2, KeyReused}, {BySlot, 1, None}, {BySlot, 2, KeyReused}, {BySlot, 0, None}, {BySource, 2, None}} {
		f := newFixture(KindTable, time.Hour)
		f.run(&Command{Identity: &Identity{Mode: c.mode, Digest: 1}})
		if res := f.run(&Command{Identity: &Identity{Mode: c.mode, Digest: c.digest}}); res.Problem != c.want || res.Replayed != (c.want == None) {
			t.Errorf("%+v: got %+v", c, res)
		}
	}
}

// A caller whose repetition is answered from its record does not delay the callers behind it.
func TestRepetitionLeavesWaitQueue(t *testing.T) {
	for _, o := range []*Identity{{Mode: ByKey}, {Mode: BySource, Step: new(StepMark)}} {
		w := newWaitQueueTest(t)
		one, two, _ := threeTurns()
		w.apply(0, Command{Format: Format7, Identity: o, Do: []Op{{Act: Put, Key: "k", Value: "1"}}})
		repetition := swap(one, "k", "0", "9")
		w.expect(0, repetition, false)
		repetition.Identity = o
		w.expect(1, repetition, true)
		w.expect(2, swap(two, "k", "1", "2"), true)
	}
}

func TestEcho(t *testing.T) {
	put := Op{Act: Put, Key: "a", Value: "x"}
	for name, c := range map[string]struct {
		cmd   Command
		ok    bool
		value string
	}{
		"a write":           {Command{Do: []Op{{Act: Delete, Key: "b"}, put}}, true, "x"},
		"a deletion":        {Command{Do: []Op{put, {Act: Delete, Key: "b"}}}, false, ""},
		"a false condition": {Command{If: []Check{{Key: "a"}}, Do: []Op{put}}, true, "a"},
		"no operation":      {Command{}, false, ""},
	} {
		c.cmd.Identity = &Identity{Mode: ByKey, Echo: true}
		if res := newFixture(KindTable, time.Hour).fill().run(&c.cmd); res.OK != c.ok || res.Value.Data != c.value {
			t.Errorf("%s: got %+v", name, res)
		}
	}
}

// Every field survives the encoding.
func TestDeduplicationMessagesRoundTrip(t *testing.T) {
	finished := []Range{{1, 2}}
	for _, want := range []wirefmt.Message{
		&Identity{Mode: ByKey, ID: RecordID{1}, Sequence: 2, Digest: 3, Tentative: true, Echo: true},
		&Identity{Mode: BySource, Name: "s", Item: &ItemMark{3, 4, finished}},
		&Identity{Mode: BySource, Sequence: 2, Batch: &BatchMark{1, 3}},
		&Identity{Mode: BySource, Name: "s", Step: &StepMark{Unit{Range{3, 4}, 5, 6}, true, 7, 8, 9, finished}},
		&Source{RecordID{1}, "s", 2, 3},
		&Result{Problem: CheckFailed, OK: true, flag: true, Value: Value{"v", 1}, Key: "k", Priority: "p", Count: 2, Added: 3, Token: 4, Turn: 5},
	} {
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface().(wirefmt.Message)
		if err := wirefmt.Decode(wirefmt.Append(nil, want), got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v is decoded as %+v (%v)", want, got, err)
		}
	}
}

// fieldsFunc turns a function that reads or writes fields into a message.
type fieldsFunc func(*wirefmt.Coder)

func (f fieldsFunc) Fields(c *wirefmt.Coder) { f(c) }

// A damaged command or snapshot is rejected, because the lookups rely on these rules.
func TestInvalidDeduplicationState(t *testing.T) {
	withByte := func(m wirefmt.Message, at int, b IdentityMode) []byte {
		encoded := wirefmt.Append(nil, m)
		encoded[at] = byte(b)
		return encoded
	}
	ranges := func(all ...Range) []byte {
		return wirefmt.Append(nil, fieldsFunc(func(c *wirefmt.Coder) {
			wirefmt.Each(c, len(all), slices.Values(all), func(r *Range, c *wirefmt.Coder) {
				c.Array(make([]byte, len(RecordID{})))
				wirefmt.Uint(c, &r.First)
				wirefmt.Uint(c, &r.Last)
			}, nil)
		}))
	}
	outcomes := func(all ...string) []byte {
		return wirefmt.Append(nil, fieldsFunc(func(c *wirefmt.Coder) {
			wirefmt.Each(c, len(all), slices.Values(all), func(text *string, c *wirefmt.Coder) { c.Text(text, maxTextSize) }, nil)
		}))
	}
	rec := &record{mode: BySource}
	outcome := unitKey(RecordID{}, Unit{}) + new(dedupTable).encode(rec)
	for name, c := range map[string]struct {
		read    func(*dedupTable) wirefmt.Message
		valid   []byte
		invalid [][]byte
	}{
		"identity": {
			func(*dedupTable) wirefmt.Message { return new(Identity) },
			wirefmt.Append(nil, new(Identity)), [][]byte{withByte(new(Identity), 0, byStep+1)},
		},
		"record": {
			func(*dedupTable) wirefmt.Message { return new(record) },
			wirefmt.Append(nil, rec), [][]byte{withByte(rec, len(rec.id), ActivateOnly), withByte(rec, len(rec.id), numIdentityModes)},
		},
		"ranges": {
			func(d *dedupTable) wirefmt.Message { return fieldsFunc(d.accepted.fields) },
			ranges(Range{1, 1}, Range{3, 3}),
			[][]byte{ranges(Range{2, 1}), ranges(Range{1, 1}, Range{2, 2}), ranges(Range{3, 3}, Range{1, 1}), ranges(Range{1, Last}, Range{3, 3})},
		},
		"outcomes": {
			func(d *dedupTable) wirefmt.Message { return fieldsFunc(d.steps.fields) },
			outcomes(outcome), [][]byte{outcomes("short"), outcomes(outcome, outcome), outcomes(outcome[:outcomeKeySize])},
		},
	} {
		if err := wirefmt.Decode(c.valid, c.read(new(dedupTable))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, encoded := range c.invalid {
			if wirefmt.Decode(encoded, c.read(new(dedupTable))) == nil {
				t.Errorf("%s: %x is accepted", name, encoded)
			}
		}
	}
}
