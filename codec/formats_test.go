package codec_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// marshalOnly has MarshalBinary but not AppendBinary, like types that predate encoding.BinaryAppender.
type marshalOnly struct{ text string }

func (m *marshalOnly) MarshalBinary() ([]byte, error) {
	if m.text == "bad" {
		return nil, errors.New("is bad")
	}
	return []byte(m.text), nil
}

func (m *marshalOnly) UnmarshalBinary(b []byte) error {
	if string(b) == "bad" {
		return errors.New("is bad")
	}
	m.text = string(b)
	return nil
}

func TestBinaryMethods(t *testing.T) {
	t.Parallel()
	if raw := roundTrip(t, marshalOnly{"hello"}); string(raw) != "hello" {
		t.Errorf("top-level value: %q", raw)
	}
	roundTrip(t, marshalOnly{strings.Repeat("x", 300)})
	c := codec.Must(codec.For[[]marshalOnly]())
	if raw, err := c.Append(nil, &[]marshalOnly{{"a"}, {"bc"}}); err != nil || string(raw) != "\x02\x01a\x02bc" {
		t.Errorf("in a slice: %q, %v", raw, err)
	}
	checkUnencodable(t, marshalOnly{"bad"}, "is bad")
	checkUnencodable(t, []marshalOnly{{"bad"}}, "is bad")
	checkMalformed[[]marshalOnly](t, "0103"+hex.EncodeToString([]byte("bad")), "is bad")
	checkMalformed[marshalOnly](t, hex.EncodeToString([]byte("bad")), "is bad")

	top := codec.Must(codec.For[netip.Addr]())
	if top.Name() != "binary/1" || top.Fingerprint() == ([32]byte{}) ||
		top.Fingerprint() == codec.Must(codec.For[netip.AddrPort]()).Fingerprint() {
		t.Errorf("codec %v has name %q and fingerprint %x", top, top.Name(), top.Fingerprint())
	}
}

// The slice passed to UnmarshalBinary has no spare capacity, so appending to it cannot overwrite the next value.
func TestBinaryInputIsClipped(t *testing.T) {
	t.Parallel()
	c := codec.Must(codec.For[[]appendsToInput]())
	var v []appendsToInput
	if err := c.Decode([]byte("\x02\x01a\x01b"), &v); err != nil || v[0].text != "a!" || v[1].text != "b!" {
		t.Errorf("%v, %v", v, err)
	}
}

type appendsToInput struct{ text string }

func (a appendsToInput) AppendBinary(b []byte) ([]byte, error) { return append(b, a.text...), nil }
func (a *appendsToInput) UnmarshalBinary(b []byte) error       { a.text = string(append(b, '!')); return nil }

func TestRaw(t *testing.T) {
	t.Parallel()
	c := codec.Raw[[]byte]()
	src := []byte("bytes")
	raw, err := c.Append([]byte("head"), &src)
	if err != nil || string(raw) != "headbytes" {
		t.Fatalf("%q, %v", raw, err)
	}
	var back []byte
	if err := c.Decode(src, &back); err != nil || string(back) != "bytes" {
		t.Fatalf("%q, %v", back, err)
	}
	src[0] = 'X'
	if back[0] != 'b' {
		t.Error("Decode retains its input")
	}
	if err := c.Decode(nil, &back); err != nil || back != nil {
		t.Errorf("empty: %q, %v", back, err)
	}
}

// Decoded values do not alias the input.
func TestDecodeCopies(t *testing.T) {
	t.Parallel()
	type record struct {
		A string
		B []byte
		C [2]byte
		D map[string][]byte
		E appendsToInput
	}
	c := codec.Must(codec.For[record]())
	raw, err := c.Append(nil, &record{"text", []byte("bytes"), [2]byte{1, 2}, map[string][]byte{"k": {3}}, appendsToInput{"own"}})
	if err != nil {
		t.Fatal(err)
	}
	var v record
	if err := c.Decode(raw, &v); err != nil {
		t.Fatal(err)
	}
	for i := range raw {
		raw[i] = 0xff
	}
	want := record{"text", []byte("bytes"), [2]byte{1, 2}, map[string][]byte{"k": {3}}, appendsToInput{"own!"}}
	if !same(v, want) {
		t.Errorf("the value changed with the input: %+v", v)
	}
}

func TestProto(t *testing.T) {
	t.Parallel()
	c := codec.Must(codec.Proto[*timestamppb.Timestamp]())
	if c.Name() != "proto/1" || c.Fingerprint() == codec.Must(codec.Proto[*structpb.Value]()).Fingerprint() {
		t.Errorf("codec %v has name %q and fingerprint %x", c, c.Name(), c.Fingerprint())
	}
	v := timestamppb.New(time.Unix(5, 6))
	raw, err := c.Append([]byte("head"), &v)
	if want, _ := proto.Marshal(v); err != nil || string(raw) != "head"+string(want) {
		t.Fatalf("%x, %v", raw, err)
	}
	var back *timestamppb.Timestamp
	if err := c.Decode(raw[4:], &back); err != nil || !proto.Equal(back, v) {
		t.Fatalf("%v, %v", back, err)
	}
	var none *timestamppb.Timestamp
	if out, err := c.Append([]byte("head"), &none); !errors.Is(err, codec.ErrValue) || string(out) != "head" {
		t.Errorf("nil message: %q, %v", out, err)
	}
	if err := c.Decode([]byte{0xff}, &back); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("bad message: %v", err)
	}
	if same, err := codec.For[*timestamppb.Timestamp](); err != nil || same.Fingerprint() != c.Fingerprint() {
		t.Errorf("For: %v, %v", same, err)
	}
	if c, err := codec.Proto[proto.Message](); !errors.Is(err, codec.ErrType) {
		t.Errorf("interface: %v, %v", c, err)
	}
	if c, err := codec.Proto[embedsMessage](); !errors.Is(err, codec.ErrType) {
		t.Errorf("struct with an embedded message: %v, %v", c, err)
	}

	// The nesting depth of messages is limited too.
	deep := structpb.NewNullValue()
	for range 100 {
		deep = structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{deep}})
	}
	deepRaw, _ := proto.Marshal(deep)
	if err := codec.Must(codec.Proto[*structpb.Value]()).Decode(deepRaw, new(*structpb.Value)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("deep message: %v", err)
	}
}

func TestProtoNestedInStruct(t *testing.T) {
	t.Parallel()
	type event struct {
		Name string
		When *timestamppb.Timestamp
		More []*timestamppb.Timestamp
	}
	c := codec.Must(codec.For[event]())
	v := event{"e", nil, []*timestamppb.Timestamp{{Seconds: 7}, nil, {}}}
	raw, err := c.Append(nil, &v)
	if want := "\x01e" + "\x00" + "\x03" + "\x01\x02\x08\x07" + "\x00" + "\x01\x00"; err != nil || string(raw) != want {
		t.Fatalf("%x, %v", raw, err)
	}
	var back event
	if err := c.Decode(raw, &back); err != nil || back.Name != "e" || back.When != nil || len(back.More) != 3 ||
		!proto.Equal(back.More[0], v.More[0]) || back.More[1] != nil || !proto.Equal(back.More[2], v.More[2]) {
		t.Errorf("%v, %v", back, err)
	}
	checkMalformed[event](t, "000101ff00", "proto")
	type wrong struct{ V *structpb.Value }
	bad := &structpb.Value{Kind: &structpb.Value_StringValue{StringValue: "\xff"}}
	checkUnencodable(t, wrong{bad}, "UTF-8")
	if _, err := codec.Must(codec.Proto[*structpb.Value]()).Append(nil, &bad); !errors.Is(err, codec.ErrValue) {
		t.Errorf("invalid UTF-8 in a message: %v", err)
	}
}

// Append preserves the existing contents of the buffer.
func TestAppendPreservesBuffer(t *testing.T) {
	t.Parallel()
	buf := append(make([]byte, 0, 1024), "head"...)
	v := mixedValue()
	c := codec.Must(codec.For[mixed](codec.WithUnion(shapeBuilder()...)))
	alone, err1 := c.Append(nil, &v)
	behind, err2 := c.Append(buf, &v)
	if err1 != nil || err2 != nil || !bytes.Equal(behind, append([]byte("head"), alone...)) {
		t.Errorf("%x, %v and %x, %v", alone, err1, behind, err2)
	}
}
