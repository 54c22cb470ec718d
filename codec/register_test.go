package codec_test

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
)

// sealed has no encoding of its own, like a block of go-ethereum.
type sealed struct{ number uint64 }

// payload distinguishes nil from an empty list.
type payload struct{ Withdrawals []int }

// receipt has binary methods that cover only Status and the Data of its logs.
type receipt struct {
	Status  uint8
	GasUsed uint64
	Block   *big.Int
	Logs    []*receiptLog
	Cached  int `mosaik:"-"`
	sync.Mutex
}

type receiptLog struct {
	Data  byte
	Index int
}

func (r *receipt) MarshalBinary() ([]byte, error) {
	out := []byte{r.Status}
	for _, l := range r.Logs {
		out = append(out, l.Data)
	}
	return out, nil
}

func (r *receipt) UnmarshalBinary(data []byte) error {
	r.Status = data[0]
	for _, b := range data[1:] {
		r.Logs = append(r.Logs, &receiptLog{Data: b})
	}
	return nil
}

// wholeReceipt has the same methods, and a codec.
type wholeReceipt struct{ Status, GasUsed uint8 }

func (r *wholeReceipt) MarshalBinary() ([]byte, error)    { return []byte{r.Status}, nil }
func (r *wholeReceipt) UnmarshalBinary(data []byte) error { r.Status = data[0]; return nil }

func marshalSealed(s *sealed) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, s.number), nil
}

func unmarshalSealed(data []byte, s *sealed) error {
	_, err := binary.Decode(data, binary.BigEndian, &s.number)
	return err
}

func init() {
	codec.Register[*sealed]("be", marshalSealed, unmarshalSealed)
	codec.Register[payload]("json", json.Marshal, json.Unmarshal)
	codec.Register[wholeReceipt]("json", json.Marshal, json.Unmarshal)
}

func mustEncode[T any](t testing.TB, c codec.Codec[T], v T) []byte {
	t.Helper()
	out, err := c.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func checkErrorText(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("got %v, want %v with %q", err, kind, text)
	}
}

func TestRegisteredTypes(t *testing.T) {
	type all struct {
		Block    *sealed
		Payloads []payload
		Receipts map[sealed]wholeReceipt
	}
	roundTrip(t, all{&sealed{7}, []payload{{[]int{}}, {}}, map[sealed]wholeReceipt{{1}: {1, 21}}})
	roundTrip(t, sealed{7})
	roundTrip(t, &sealed{7})
	want := "{Block ?binary(codec_test.sealed as be), Payloads []binary(codec_test.payload as json), " +
		"Receipts map[binary(codec_test.sealed as be)]binary(codec_test.wholeReceipt as json)}"
	if got := codec.Description(codec.Must(codec.For[all]())); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRegisteredKeys(t *testing.T) {
	byValue, byPointer := codec.Must(codec.Key[sealed]()), codec.Must(codec.Key[*sealed]())
	encoded := mustEncode(t, byPointer, &sealed{258})
	var got *sealed
	if err := byPointer.Decode(encoded, &got); err != nil || got.number != 258 {
		t.Errorf("got %v, %v", got, err)
	}
	if byValue.Fingerprint() != byPointer.Fingerprint() || string(encoded) != string(mustEncode(t, byValue, sealed{258})) {
		t.Error("a pointer is another key than its value")
	}
	_, err := byPointer.Append(nil, new(*sealed))
	checkErrorText(t, err, codec.ErrValue, "nil")
}

func TestRegisterMisuse(t *testing.T) {
	type used struct{ N int }
	type unused struct{ N int }
	type private struct{ Inner struct{ n int } } //lint:ignore U1000 the test expects this field to be rejected
	codec.Must(codec.For[[]used]())
	for want, register := range map[string]func(){
		"call Register earlier": func() { codec.Register[used]("json", json.Marshal, json.Unmarshal) },
		`the codec "json"`:      func() { codec.Register[payload]("other", json.Marshal, json.Unmarshal) },
		"is not exported":       func() { codec.Register[private]("json", json.Marshal, json.Unmarshal) },
		"must consist of":       func() { codec.Register[unused]("a)", json.Marshal, json.Unmarshal) },
		"must take a":           func() { codec.Register[unused]("be", marshalSealed, unmarshalSealed) },
		"type Name time.Time":   func() { codec.Register[time.Time]("json", json.Marshal, json.Unmarshal) },
		"type Name []uint8":     func() { codec.Register[[]byte]("json", json.Marshal, json.Unmarshal) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %s, want %s", got, want)
				}
			}()
			register()
		}()
	}
}

func TestUnsupportedTypeNamesRegister(t *testing.T) {
	type foreign struct{ hidden int }
	type callback struct{ F func() }
	_, err := codec.For[struct{ V *foreign }]()
	checkErrorText(t, err, codec.ErrType, "codec.Register[codec_test.foreign](")
	_, err = codec.For[struct{ V []callback }]()
	checkErrorText(t, err, codec.ErrType, "codec.Register[codec_test.callback](")
	_ = foreign{}.hidden
}

func TestProgramsDisagreeAboutCodec(t *testing.T) {
	with, without := codec.Must(codec.For[[]payload]()), codec.Must(codec.For[[]payload](codec.Unregistered[payload]()))
	_, err := codec.Resolve(with, codec.Description(without))
	checkErrorText(t, err, codec.ErrIncompatible, "payload as json")
	_, err = codec.Resolve(without, codec.Description(with))
	checkErrorText(t, err, codec.ErrIncompatible, "payload as json")
	_, err = codec.Resolve(codec.Must(codec.For[payload]()), "binary(codec_test.payload as rlp)")
	checkErrorText(t, err, codec.ErrIncompatible, "payload as rlp")
}

func TestFormer(t *testing.T) {
	type stored struct {
		Payload payload
		Receipt *wholeReceipt
	}
	type current struct {
		Payload payload
		Receipt *wholeReceipt
		Block   *sealed // is new, and has no former encoding
	}
	old := codec.Must(codec.For[stored](codec.Unregistered[payload](), codec.Unregistered[*wholeReceipt]()))
	c := codec.Must(codec.For[current]())
	former := codec.Former(c, codec.Description(old))
	d, err := codec.Resolve(former, codec.Description(old))
	if err != nil {
		t.Fatal(err)
	}
	var got current
	want := current{Payload: payload{[]int{3}}, Receipt: &wholeReceipt{Status: 1}}
	if err := d.Decode(mustEncode(t, old, stored{want.Payload, want.Receipt}), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	mustEncode(t, former, want)
	for _, changed := range []current{{Payload: payload{[]int{}}}, {Receipt: &wholeReceipt{GasUsed: 1}}} {
		_, err = former.Append(nil, &changed)
		checkErrorText(t, err, codec.ErrValue, "copy it to a new collection")
	}
	for _, other := range []string{codec.Description(c), "{Payload string}", "{Payload binary(codec_test.payload as rlp)}", "?"} {
		if codec.Former(c, other) != c {
			t.Errorf("%s has a former codec", other)
		}
	}
	if top := codec.Former(codec.Must(codec.For[payload]()), "{Withdrawals []i64}"); top.Name() != "postcard/1" {
		t.Errorf("the former codec of a whole value is %s", top.Name())
	}
}

func TestBinaryMethodsLoseFields(t *testing.T) {
	c := codec.Must(codec.For[[]*receipt]())
	whole := &receipt{Status: 1, Block: new(big.Int), Logs: []*receiptLog{{Data: 5}}, Cached: 1}
	whole.Lock()
	mustEncode(t, c, []*receipt{whole, {}})
	for field, lossy := range map[string]*receipt{
		"GasUsed":    {Status: 1, GasUsed: 21000},
		"Block":      {Block: big.NewInt(9)},
		"Logs.Index": {Logs: []*receiptLog{{Data: 1}, {Data: 1, Index: 1}}},
	} {
		_, err := c.Append(nil, &[]*receipt{lossy})
		checkErrorText(t, err, codec.ErrValue, "lose the field "+field+"; give the type a codec, as in codec.Register[codec_test.receipt](")
		_, err = codec.Must(codec.For[receipt]()).Append(nil, lossy)
		checkErrorText(t, err, codec.ErrValue, field)
	}
}

// table has methods that preserve all fields, and count the calls of UnmarshalBinary.
type table struct{ Rows []struct{ ID, Unused int8 } }

var tableDecodings atomic.Int32

func (t *table) MarshalBinary() ([]byte, error) { return json.Marshal(t.Rows) }

func (t *table) UnmarshalBinary(data []byte) error {
	tableDecodings.Add(1)
	return json.Unmarshal(data, &t.Rows)
}

// After the first value, methods that preserve all fields are not checked, even for fields that no value has set yet.
func TestCompleteMethodsAreCheckedOnce(t *testing.T) {
	c := codec.Must(codec.For[table]())
	mustEncode(t, c, table{})
	before := tableDecodings.Load()
	mustEncode(t, c, table{[]struct{ ID, Unused int8 }{{1, 2}}})
	if n := tableDecodings.Load() - before; n != 0 {
		t.Errorf("the value was decoded %d times", n)
	}
}

func BenchmarkRegistered(b *testing.B) {
	value := payload{[]int{1, 2, 3, 4, 5, 6, 7, 8}}
	b.Run("by hand", func(b *testing.B) {
		c := codec.Must(codec.For[struct{ Payload []byte }]())
		var buf []byte
		for b.Loop() {
			var in, out struct{ Payload []byte }
			var got payload
			in.Payload, _ = json.Marshal(&value)
			buf, _ = c.Append(buf[:0], &in)
			if err := errors.Join(c.Decode(buf, &out), json.Unmarshal(out.Payload, &got)); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("registered", func(b *testing.B) {
		c := codec.Must(codec.For[struct{ Payload payload }]())
		var buf []byte
		for b.Loop() {
			in, out := struct{ Payload payload }{value}, struct{ Payload payload }{}
			buf, _ = c.Append(buf[:0], &in)
			if err := c.Decode(buf, &out); err != nil {
				b.Fatal(err)
			}
		}
	})
}
