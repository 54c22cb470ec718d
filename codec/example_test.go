package codec_test

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/codec"
)

type resolvedEntry struct {
	Sensor  string
	Celsius float64
	Alarm   *string
	Tags    map[string]uint16
}

func ExampleFor() {
	c, err := codec.For[resolvedEntry]()
	if err != nil {
		fmt.Println(err)
		return
	}
	raw, err := c.Append(nil, &resolvedEntry{Sensor: "hall", Celsius: 21.5, Tags: map[string]uint16{"floor": 300}})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%x\n", raw)

	var back resolvedEntry
	err = c.Decode(raw, &back)
	fmt.Println(back.Sensor, back.Celsius, back.Alarm == nil, back.Tags, err)
	// Output:
	// 0468616c6c0000000000803540000105666c6f6f72ac02
	// hall 21.5 true map[floor:300] <nil>
}

// For rejects a type whose values would not survive a round trip, before the first value is sent.
func ExampleFor_rejected() {
	type job struct {
		Name string
		Done chan struct{}
	}
	_, err := codec.For[job]()
	fmt.Println(err)
	fmt.Println(errors.Is(err, codec.ErrType))

	type fixed struct {
		Name string
		Done chan struct{} `mosaik:"-"` // not encoded
	}
	c, err := codec.For[fixed]()
	fmt.Println(c, err)
	// Output:
	// codec: unsuitable type codec_test.job: Done: chan struct {} has no encoding; change the field, or give the type a codec, as in codec.Register[codec_test.job](name, marshal, unmarshal)
	// true
	// {Name string} <nil>
}

// Event is a union of several types, like an enum in Rust.
type Event interface{ event() }

type (
	Opened struct{ Account string }
	Moved  struct {
		From, To string
		Amount   uint64
	}
	Closed struct{ Account string }
)

func (Opened) event() {}
func (Moved) event()  {}
func (Closed) event() {}

func ExampleUnion() {
	c, err := codec.Union(
		codec.Member[Event, Opened](0),
		codec.Member[Event, Moved](1),
		codec.Member[Event, Closed](2),
	)
	if err != nil {
		fmt.Println(err)
		return
	}
	var e Event = Moved{From: "a", To: "b", Amount: 300}
	raw, err := c.Append(nil, &e)
	fmt.Printf("%x %v\n", raw, err)

	err = c.Decode(raw, &e)
	fmt.Printf("%#v %v\n", e, err)
	// Output:
	// 0101610162ac02 <nil>
	// codec_test.Moved{From:"a", To:"b", Amount:0x12c} <nil>
}

func ExampleWithUnion() {
	type journal struct {
		Owner  string
		Events []Event
	}
	c, err := codec.For[journal](codec.WithUnion(codec.Member[Event, Opened](0), codec.Member[Event, Moved](1)))
	fmt.Println(c, err)
	// Output:
	// {Owner string, Events []<0 {Account string}, 1 {From string, To string, Amount u64}>} <nil>
}

// With CBOR, an old program ignores the fields that it does not know.
func ExampleCBOR() {
	type old struct{ Name string }
	type current struct {
		Name  string
		Email string
	}
	oldCodec, currentCodec := codec.Must(codec.CBOR[old]()), codec.Must(codec.CBOR[current]())

	raw, err := currentCodec.Append(nil, &current{"ann", "ann@example.org"})
	if err != nil {
		fmt.Println(err)
		return
	}
	var o old
	err = oldCodec.Decode(raw, &o)
	fmt.Println(o.Name, err)
	// Output: ann <nil>
}

// Fingerprints show whether a writer and a reader have the same type.
func ExampleCodec() {
	type local struct{ Amount, Account uint64 }
	type remote struct{ Account, Amount uint64 }
	a, b := codec.Must(codec.For[local]()), codec.Must(codec.For[remote]())
	fmt.Println(a.Name() == b.Name(), a.Fingerprint() == b.Fingerprint())
	fmt.Println(a)
	fmt.Println(b)
	// Output:
	// true false
	// {Amount u64, Account u64}
	// {Account u64, Amount u64}
}

// A sorted index can compare keys as bytes, without having their Go type.
func ExampleOrdering() {
	type seat struct {
		Hall string
		Row  int
	}
	c := codec.Must(codec.Key[seat]())
	order, err := codec.OrderingOf(c.Name(), codec.Description(c))
	if err != nil {
		fmt.Println(err)
		return
	}
	form := func(s seat) []byte {
		encoded, err := c.Append(nil, &s)
		if err != nil {
			panic(err)
		}
		form, err := order.Append(nil, encoded)
		if err != nil {
			panic(err)
		}
		return form
	}
	a, b := form(seat{"east", -1}), form(seat{"east", 300})
	fmt.Printf("%x %x %d\n", a, b, bytes.Compare(a, b))

	encoded, err := order.Restore(nil, b)
	var s seat
	fmt.Println(err, c.Decode(encoded, &s), s)
	// Output:
	// 656173740013fe 656173740016012c -1
	// <nil> <nil> {east 300}
}

// A store converts a value from an old version of a type to the current version, without having either Go type.
func ExampleConvert() {
	c, err := codec.Convert("postcard/1", "{Name string, Age u8}", "{Age u32, Name string, Email string}")
	if err != nil {
		fmt.Println(err)
		return
	}
	converted, err := c.Append(nil, []byte("\x03ann\x2a"))
	fmt.Printf("%q %v\n", converted, err)
	// Output: "*\x03ann\x00" <nil>
}

// A reader decodes the output of an older version of its type, given the writer's description.
func ExampleResolve() {
	type userV1 struct {
		Name string
		Age  uint8
	}
	type userV2 struct {
		Age   int
		Name  string
		Email string
	}
	writer := codec.Must(codec.For[userV1]())
	raw, err := writer.Append(nil, &userV1{"ann", 42})
	if err != nil {
		fmt.Println(err)
		return
	}

	decoder, err := codec.Resolve(codec.Must(codec.For[userV2]()), codec.Description(writer))
	if err != nil {
		fmt.Println(err)
		return
	}
	var u userV2
	err = decoder.Decode(raw, &u)
	fmt.Printf("%+v %v\n", u, err)
	// Output: {Age:42 Name:ann Email:} <nil>
}
