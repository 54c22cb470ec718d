package codec_test

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/testutil/prototest"
)

// picky decodes only the bytes below 100.
type picky struct{ n byte }

func (p picky) MarshalBinary() ([]byte, error) { return []byte{p.n}, nil }

func (p *picky) UnmarshalBinary(data []byte) error {
	p.n = data[0]
	if p.n >= 100 {
		return errors.New("unknown kind")
	}
	return nil
}

func strictOf[T any]() codec.Codec[T] { return codec.Strict(codec.Must(codec.For[T]())) }

func TestStrictDescriptions(t *testing.T) {
	for got, want := range map[string]string{
		codec.Description(strictOf[[]netip.Addr]()):       "[]binary(netip.Addr)",
		codec.Description(strictOf[picky]()):              "binary(codec_test.picky) !=",
		codec.Description(strictOf[*picky]()):             "?binary(codec_test.picky) !",
		codec.Description(strictOf[*prototest.BidV1]()):   "proto(test.Bid) != test.Bid{1,2,4:test.Bid,5*test.Bid,7@test.Bid.ByVenueEntry,8} test.Bid.ByVenueEntry{1,2:test.Bid}",
		codec.Description(strictOf[[]*prototest.BidV2]()): "[]?proto(test.Bid) ! test.Bid{1,2,3,4:test.Bid,5*test.Bid,6,7@test.Bid.ByVenueEntry,8} test.Bid.ByVenueEntry{1,2:test.Bid}",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		plain := wirefmt.PlainType(got)
		if c, err := codec.Compare(plain, got); err != nil || c.Loss() != nil {
			t.Errorf("%s cannot read %s: %v", got, plain, err)
		}
		if c, err := codec.Compare(got, plain); err != nil || (c.Loss() == nil) != (got == plain) {
			t.Errorf("%s is as good as %s: %v", plain, got, err)
		}
	}
}

func checkStrictMethods[T any](t *testing.T, rejected T) {
	plain, strict := codec.Must(codec.For[T]()), strictOf[T]()
	_, err := strict.Append(nil, &rejected)
	checkErrorText(t, err, codec.ErrValue, "cannot decode its own output")
	for description, want := range map[string]error{codec.Description(plain): codec.ErrMalformed, codec.Description(strict): codec.ErrLoss} {
		d, err := codec.Resolve(plain, description)
		if err != nil {
			t.Fatal(err)
		}
		checkErrorText(t, d.Decode(mustEncode(t, plain, rejected), new(T)), want, "unknown kind")
	}
}

func TestStrictMethods(t *testing.T) {
	checkStrictMethods(t, picky{100})
	checkStrictMethods(t, []picky{{1}, {100}})
}

func checkStrictMessages[V1, V2 any](t *testing.T, wrap func(*prototest.BidV2) V2) {
	v1, v2 := strictOf[V1](), strictOf[V2]()
	fromStrict, err1 := codec.CompareCodec(v2, codec.Description(v1))
	fromPlain, err2 := codec.Compare(wirefmt.PlainType(codec.Description(v2)), codec.Description(v1))
	converter, err3 := codec.Convert(v2.Name(), codec.Description(v2), codec.Description(v1))
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	checkErrorText(t, fromStrict.Loss(), codec.ErrLoss, "test.Bid.refund")

	common := mustEncode(t, v2, wrap(&prototest.BidV2{Amount: 1, Side: &prototest.Buy{}, Legs: []*prototest.BidV2{{Amount: 2}}}))
	converted, err := converter.Append(nil, common)
	if err := errors.Join(err, fromStrict.Check(common), fromPlain.Check(common)); err != nil || string(converted) != string(common) {
		t.Errorf("got %x, %v; want %x", converted, err, common)
	}
	for _, bid := range []*prototest.BidV2{{Refund: 1}, {Parent: &prototest.BidV2{Refund: 1}}, {Legs: []*prototest.BidV2{{}, {Refund: 1}}}} {
		encoded := mustEncode(t, v2, wrap(bid))
		checkErrorText(t, fromStrict.Check(encoded), codec.ErrLoss, "test.Bid.refund is set")
		checkErrorText(t, fromPlain.Check(encoded), codec.ErrLoss, "field 3 of test.Bid is set")
		var relayed V1
		if err := v1.Decode(encoded, &relayed); err != nil {
			t.Fatal(err)
		}
		_, err := v1.Append(nil, &relayed)
		checkErrorText(t, err, codec.ErrValue, "DiscardUnknown")
	}
}

func TestStrictMessages(t *testing.T) {
	checkStrictMessages[*prototest.BidV1](t, func(b *prototest.BidV2) *prototest.BidV2 { return b })
	checkStrictMessages[prototest.BidV1](t, func(b *prototest.BidV2) prototest.BidV2 { return *b })
	checkStrictMessages[map[int]*prototest.BidV1](t, func(b *prototest.BidV2) map[int]*prototest.BidV2 { return map[int]*prototest.BidV2{1: b} })
}

// A reader may reject a message for a reason that the numbers of its fields do not show, such as a new required field.
func TestStrictMessageThatReaderRejects(t *testing.T) {
	d, err := codec.Resolve(codec.Must(codec.For[*prototest.BidV1]()), codec.Description(strictOf[*prototest.BidV1]()))
	if err != nil {
		t.Fatal(err)
	}
	checkErrorText(t, d.Decode([]byte{0xff}, new(*prototest.BidV1)), codec.ErrLoss, "its writer could decode")

	deep := new(prototest.BidV1)
	for range codec.MaxDepth {
		deep = &prototest.BidV1{Parent: deep}
	}
	_, err = strictOf[*prototest.BidV1]().Append(nil, &deep)
	checkErrorText(t, err, codec.ErrValue, "depth")
}

// lazy is like a decimal that allocates its digits when it is decoded, and then has a longer encoding.
type lazy struct{ digits *byte }

func (l lazy) MarshalBinary() ([]byte, error) {
	if l.digits == nil {
		return []byte{0}, nil
	}
	return []byte{1, *l.digits}, nil
}

func (l *lazy) UnmarshalBinary(data []byte) error {
	l.digits = new(data[len(data)-1])
	return nil
}

// A new field that is unset stays so after it has been decoded, as when a command arrives through a stream.
func TestDecodedZeroIsZero(t *testing.T) {
	type order struct {
		Size   int
		Refund lazy
	}
	c := strictOf[order]()
	comparison, err := codec.CompareCodec(c, "{Size i64}")
	if err != nil {
		t.Fatal(err)
	}
	var decoded order
	err = c.Decode(mustEncode(t, c, order{}), &decoded)
	if err := errors.Join(err, comparison.Check(mustEncode(t, c, decoded))); err != nil {
		t.Error(err)
	}
	checkErrorText(t, comparison.Check(mustEncode(t, c, order{Refund: lazy{new(byte(1))}})), codec.ErrLoss, "Refund")
}
