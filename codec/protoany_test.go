package codec_test

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
)

type (
	oldPay = prototest.PayV1
	newPay = prototest.PayV2
)

func pack(m proto.Message) *anypb.Any {
	packed := new(anypb.Any)
	if err := anypb.MarshalFrom(packed, m, proto.MarshalOptions{Deterministic: true}); err != nil {
		panic(err)
	}
	return packed
}

// drawPay returns a message with and without its new fields.
func drawPay(t *rapid.T, depth int) (full, known *newPay) {
	full = &newPay{Amount: rapid.Ptr(rapid.Int64Range(0, 2), true).Draw(t, "amount")}
	known = &newPay{Amount: full.Amount}
	if rapid.IntRange(0, 5).Draw(t, "has fee") == 5 {
		full.Fee = new(int64(5))
	}
	if depth > 0 && rapid.Bool().Draw(t, "nested") {
		full.Nested, known.Nested = drawPay(t, depth-1)
	}
	if depth > 0 && rapid.Bool().Draw(t, "delimited") {
		full.Delimited, known.Delimited = drawPay(t, depth-1)
	}
	if depth > 0 && rapid.Bool().Draw(t, "packed") {
		a, b := drawPay(t, depth-1)
		full.Any, known.Any = pack(a), pack(b)
	}
	return full, known
}

// A command is accepted for an older type exactly if it sets no new field, however that field is nested.
func TestNewFieldsAreFoundAtAnyDepth(t *testing.T) {
	type command[M any] struct {
		Direct *M
		Packed *anypb.Any
	}
	older, newer := strictOf[command[oldPay]](), strictOf[command[newPay]]()
	comparison, err := codec.CompareCodec(newer, codec.Description(older))
	if err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(t *rapid.T) {
		full, known := drawPay(t, 3)
		cmd := rapid.SampledFrom([]command[newPay]{{Direct: full}, {Packed: pack(full)}}).Draw(t, "command")
		encoded, err := newer.Append(nil, &cmd)
		var relayed command[oldPay]
		if err := errors.Join(err, older.Decode(encoded, &relayed)); err != nil {
			t.Fatal(err)
		}
		_, relayErr := older.Append(nil, &relayed)
		checkErr, isNew := comparison.Check(encoded), !proto.Equal(full, known)
		if errors.Is(checkErr, codec.ErrLoss) != isNew || errors.Is(relayErr, codec.ErrValue) != isNew {
			t.Fatalf("%x has a new field: %v; Check returns %v, and Append %v", encoded, isNew, checkErr, relayErr)
		}
	})
}

// An overwrite that sets only the known fields restores the whole message.
func TestMergePreservesNewFieldsAtAnyDepth(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		full, known := drawPay(rt, 3)
		full.Amount, known.Amount = nil, new(int64(7))
		got, err := overwrite[*oldPay](t, full, known)
		full.Amount = known.Amount
		if err != nil || !isSamePay(got, full) {
			rt.Fatalf("got %+v and %v, want %+v", got, err, full)
		}
	})
	other := &newPay{Any: pack(durationpb.New(1))}
	if got, err := overwrite[*oldPay](t, &newPay{Any: pack(&newPay{Fee: new(int64(5))})}, other); err != nil || !proto.Equal(got, other) {
		t.Errorf("a packed message of another type becomes %+v, %v", got, err)
	}
}

// isSamePay is like proto.Equal, but ignores the order of the fields in an Any.
func isSamePay(a, b *newPay) bool {
	var normalize func(*newPay)
	normalize = func(p *newPay) {
		if p == nil {
			return
		}
		if inner := new(newPay); p.Any != nil && p.Any.UnmarshalTo(inner) == nil {
			normalize(inner)
			p.Any = pack(inner)
		}
		normalize(p.Nested)
		normalize(p.Delimited)
	}
	normalize(a)
	normalize(b)
	return proto.Equal(a, b)
}

// checkUndescribedType decodes a packed message whose type no description has. A later version of that type has field 3.
func checkUndescribedType[T any](t *testing.T, wrap func(*anypb.Any) T) {
	plain, strict := codec.Must(codec.For[T]()), strictOf[T]()
	later, foreign := pack(durationpb.New(1)), &anypb.Any{TypeUrl: "example.com/not.Linked", Value: []byte{3 << 3, 1}}
	later.Value = append(later.Value, 3<<3, 1)
	_, err := strict.Append(nil, new(wrap(later)))
	checkErrorText(t, err, codec.ErrValue, "field 3 of google.protobuf.Duration")

	current, err1 := codec.Resolve(plain, codec.Description(strict))
	stored, err2 := codec.Resolve(plain, strings.Replace(codec.Description(strict), " nested-checked{}", "", 1)) // as v0.15 describes it
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	encoded := mustEncode(t, plain, wrap(later))
	checkErrorText(t, current.Decode(encoded, new(T)), codec.ErrLoss, "field 3 of google.protobuf.Duration")
	if err := errors.Join(stored.Decode(encoded, new(T)), current.Decode(mustEncode(t, strict, wrap(foreign)), new(T))); err != nil {
		t.Error(err)
	}
}

func TestNewFieldInUndescribedType(t *testing.T) {
	checkUndescribedType(t, func(a *anypb.Any) *anypb.Any { return a })
	checkUndescribedType(t, func(a *anypb.Any) []*oldPay { return []*oldPay{{Delimited: &oldPay{Any: a}}} })
}

// v0.15 applied such a command, so a replay must not skip it. Its members also must not count as outdated.
func TestDescriptionWithoutNestingMark(t *testing.T) {
	unmarked := func(description string) string { return strings.Replace(description, " nested-checked{}", "", 1) }
	older, newer := codec.Description(strictOf[*oldPay]()), codec.Description(strictOf[*newPay]())
	replay, err1 := codec.Compare(unmarked(newer), unmarked(older))
	upgrade, err2 := codec.Compare(older, unmarked(older))
	if err := errors.Join(err1, err2); err != nil || older == unmarked(older) {
		t.Fatal(older, err)
	}
	encoded := mustEncode(t, strictOf[*newPay](), &newPay{Delimited: &newPay{Fee: new(int64(5))}})
	if err := errors.Join(replay.Check(encoded), upgrade.Loss()); err != nil {
		t.Error(err)
	}
}
