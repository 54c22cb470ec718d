package codec_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
)

type (
	oldBid = prototest.BidV1
	newBid = prototest.BidV2
)

// overwrite returns what the program with the type New reads after the program with the type Old has written over stored. Both
// arguments have the type New, so that written can carry unknown fields.
func overwrite[Old, New any](t *testing.T, stored, written New) (got New, err error) {
	t.Helper()
	older, newer := codec.Must(codec.For[Old]()), codec.Must(codec.For[New]())
	var value Old
	old, err1 := newer.Append(nil, &stored)
	encoded, err2 := newer.Append(nil, &written)
	err3 := older.Decode(encoded, &value)
	encoded, err4 := older.Append(nil, &value)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	m := codec.MergeMessages(older)
	m.PreferKnown(encoded)
	merged, err := m.Merge(encoded, old)
	if err != nil {
		return got, err
	}
	if again, err := m.Merge(merged, old); err != nil || !bytes.Equal(again, merged) {
		t.Errorf("a second merge changes %x to %x: %v", merged, again, err)
	}
	if m.Known(merged) != m.Known(encoded) {
		t.Errorf("the merge changes the known fields from %x to %x", encoded, merged)
	}
	return got, newer.Decode(merged, &got)
}

func TestMergeMessages(t *testing.T) {
	type venues = map[string]*newBid
	buy, sell := &prototest.Buy{Buy: 1}, &prototest.Sell{Sell: 2}
	for name, tc := range map[string]struct{ stored, written, want *newBid }{
		"unknown field":       {&newBid{Amount: 1, Refund: 7}, &newBid{Amount: 2}, &newBid{Amount: 2, Refund: 7}},
		"known fields":        {&newBid{Side: buy, Amount: 1, Refund: 7, Parent: &newBid{Refund: 8}}, &newBid{}, &newBid{Refund: 7}},
		"carried field":       {&newBid{Side: sell, Refund: 7}, &newBid{Refund: 9}, &newBid{Side: sell, Refund: 9}},
		"unknown alternative": {&newBid{Side: sell}, &newBid{Amount: 2}, &newBid{Side: sell, Amount: 2}},
		"known alternative":   {&newBid{Side: sell, Refund: 7}, &newBid{Side: buy}, &newBid{Side: buy, Refund: 7}},
		"nested":              {&newBid{Parent: &newBid{Side: sell, Refund: 7}}, &newBid{Parent: &newBid{Side: buy}}, &newBid{Parent: &newBid{Side: buy, Refund: 7}}},
		"map": {
			&newBid{ByVenue: venues{"": {Refund: 6}, "a": {Refund: 7}, "b": {Refund: 8}}},
			&newBid{ByVenue: venues{"": {}, "b": {Amount: 1}, "c": {}}},
			&newBid{ByVenue: venues{"": {Refund: 6}, "b": {Amount: 1, Refund: 8}, "c": {}}},
		},
	} {
		if got, err := overwrite[*oldBid](t, tc.stored, tc.written); err != nil || !proto.Equal(got, tc.want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

type portfolio[M any] struct {
	Empty  []struct{}
	Name   string
	Best   *M
	Gone   *M
	Direct M
	ByID   map[int]struct{ Bid *M }
	Pair   [2]*M
}

func TestMergeMessagesInGoTypes(t *testing.T) {
	type byID = map[int]struct{ Bid *newBid }
	value := func(amount, refund int64) portfolio[newBid] {
		return portfolio[newBid]{
			Empty: make([]struct{}, 3), Name: strings.Repeat("n", int(amount)), Best: &newBid{Amount: amount, Refund: refund},
			Direct: newBid{Amount: amount, Refund: 2 * refund}, ByID: byID{1: {&newBid{Amount: amount, Refund: 3 * refund}}, int(amount): {}},
			Pair: [2]*newBid{nil, {Refund: 4 * refund}},
		}
	}
	stored, want := value(5, 7), value(6, 7)
	stored.Gone = &newBid{Refund: 1}
	got, err := overwrite[portfolio[oldBid]](t, stored, value(6, 0))
	c := codec.Must(codec.For[portfolio[newBid]]())
	a, _ := c.Append(nil, &got)
	if b, _ := c.Append(nil, &want); err != nil || !bytes.Equal(a, b) {
		t.Errorf("got %x, %v; want %x", a, err, b)
	}
	if codec.MergeMessages(codec.Must(codec.For[portfolio[int]]())) != nil {
		t.Error("a type without messages has a merger")
	}
}

func TestMergeRepeatedMessages(t *testing.T) {
	legs := func(text string) (out []*newBid) { // "a1" has the known field a and the unknown field 1
		for leg := range strings.FieldsSeq(text) {
			out = append(out, &newBid{Amount: int64(leg[0]), Refund: int64((leg + "0")[1] - '0')})
		}
		return out
	}
	const fails = "fails"
	for _, tc := range []struct{ stored, written, want string }{
		{"a1 b2 c3", "a b c", "a1 b2 c3"},
		{"a1 b2 c3", "c a", "c3 a1"},
		{"a1 b2", "n a b c", "n a1 b2 c"},
		{"a1 b2", "", ""},
		{"a1 b", "a x", "a1 x"},
		{"a1 b2", "a x", fails},
		{"a1 b2", "b c", fails},
		{"a1 b2", "x1 b2 c", "x1 b2 c"},
		{"a1 b2", "b1", "b1"},
		{"a1 b2", "x1 y", fails},
		{"a1 b2", "a8 y9", "a8 y9"},
		{"a1 a a3", "a a a a", "a1 a a3 a"},
		{"a1 a1", "a", "a1"},
		{"a1 a2", "a2", "a2"},
		{"a1 a2", "a", fails},
		{"a a2", "a", fails},
		{"b a1", "a a", fails},
	} {
		inMessage, err1 := overwrite[*oldBid](t, &newBid{Legs: legs(tc.stored)}, &newBid{Legs: legs(tc.written)})
		inSlice, err2 := overwrite[struct{ Legs []*oldBid }](t, struct{ Legs []*newBid }{legs(tc.stored)}, struct{ Legs []*newBid }{legs(tc.written)})
		if tc.want != fails {
			want := &newBid{Legs: legs(tc.want)}
			if err := errors.Join(err1, err2); err != nil || !proto.Equal(inMessage, want) || !proto.Equal(&newBid{Legs: inSlice.Legs}, want) {
				t.Errorf("%+v: got %v and %v, %v", tc, inMessage, inSlice, err)
			}
			continue
		}
		for list, err := range map[string]error{"field test.Bid.legs": err1, "field Legs": err2} {
			if !errors.Is(err, codec.ErrLoss) || !strings.Contains(err.Error(), list+", where protobuf field 3 of test.Bid is set") {
				t.Errorf("%+v: got %v", tc, err)
			}
		}
	}
}

// Other languages can store any bytes in place of a message.
func FuzzMergeMessages(f *testing.F) {
	c := codec.Must(codec.For[map[string][]*oldBid]())
	value, _ := c.Append(nil, &map[string][]*oldBid{"k": {{Side: &prototest.Buy{}, Legs: []*oldBid{{}}}}})
	old, _ := codec.Must(codec.For[map[string][]*newBid]()).Append(nil, &map[string][]*newBid{"k": {{Side: &prototest.Buy{}, Refund: 1, Legs: []*newBid{{Refund: 2}}}}})
	for n := range old {
		f.Add(old[:n+1])
	}
	m := codec.MergeMessages(c)
	f.Fuzz(func(t *testing.T, old []byte) {
		if merged, err := m.Merge(value, old); err == nil && m.Known(merged) != m.Known(value) {
			t.Errorf("%x over %x is %x", value, old, merged)
		}
	})
}
