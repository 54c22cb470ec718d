package codec_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/mosaik-go/mosaik/codec"
)

// cents has a text form that can be valid Base64, like a decimal.
type cents struct{ n uint16 }

func (c cents) MarshalBinary() ([]byte, error) { return []byte{byte(c.n >> 8), byte(c.n)}, nil }

func (c *cents) UnmarshalBinary(b []byte) error {
	if len(b) != 2 {
		return errors.New("wrong length")
	}
	c.n = uint16(b[0])<<8 | uint16(b[1])
	return nil
}

func (c *cents) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 16)
	c.n = uint16(n)
	return err
}

// anyWord accepts all bytes and all text.
type anyWord struct{ text string }

func (w anyWord) MarshalBinary() ([]byte, error)  { return []byte(w.text), nil }
func (w *anyWord) UnmarshalBinary(b []byte) error { w.text = string(b); return nil }
func (w *anyWord) UnmarshalText(b []byte) error   { return w.UnmarshalBinary(b) }

// Only the form with the prefix stands for opaque bytes, except in the codecs for stored JSON.
func TestOpaqueJSONHasPrefix(t *testing.T) {
	for _, c := range []struct{ name, description, prefixed, bare string }{
		{"binary/1", "binary(a.T)", `"base64:1250"`, `"1250"`},
		{"binary/1", "binary(a.T as rlp)", `"base64:"`, `""`},
		{"proto/1", "proto(a.M)", `"base64:done"`, `"done"`},
		{"postcard/1", "{A []?binary(a.T), B []u8}", `{"A":["base64:1250"],"B":"1250"}`, `{"A":["1250"],"B":"1250"}`},
		{"postcard/1", "map[binary(a.T)]u8", `[["base64:1250",1]]`, `[["1250",1]]`},
		{"binary/1", "binary(netip.AddrPort)", `"base64:UAA="`, `"UAA="`}, // a port without an address has no text form
	} {
		var encodings []string
		for i, open := range []func(string, string) (codec.Codec[json.RawMessage], error){codec.JSON, codec.BareJSON, codec.LenientJSON} {
			j, own, other := codec.Must(open(c.name, c.description)), c.bare, c.prefixed
			if i == 0 {
				own, other = other, own
			}
			var again json.RawMessage
			encoded, err := j.Append(nil, new(json.RawMessage(own)))
			if err = errors.Join(err, j.Decode(encoded, &again)); err != nil || string(again) != own {
				t.Errorf("codec %d: %s becomes %s, %v", i, own, again, err)
			}
			encodings = append(encodings, string(encoded))
			if encodings[i] != encodings[0] {
				t.Errorf("codec %d encodes %s as %x, want %x", i, own, encoded, encodings[0])
			}
			if _, err := j.Append(nil, new(json.RawMessage(other))); !errors.Is(err, codec.ErrValue) {
				t.Errorf("codec %d: %s yields %v, want ErrValue", i, other, err)
			}
		}
	}
}

func expectDecoded[T any](t *testing.T, want T, texts ...string) {
	t.Helper()
	d, err := codec.JSONDecoder[T]()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range texts {
		var got T
		if err := d.Decode([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v and %v, want %+v", text, got, err, want)
		}
	}
}

func expectUndecodable[T any](t *testing.T, text, want string) {
	t.Helper()
	d, err := codec.JSONDecoder[T]()
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Decode([]byte(text), new(T)); !errors.Is(err, codec.ErrMalformed) || !strings.Contains(err.Error(), want) {
		t.Errorf("%.60s: got %v, want an error with %q", text, err, want)
	}
}

func TestJSONDecoderNames(t *testing.T) {
	type flight struct {
		Carrier  string `json:"@carrier"`
		DepDelay int    `json:"dep_delay,string"`
		Gate     string `json:"gate_no" mosaik:"door"`
	}
	want := flight{"UA", 40, "B"}
	expectDecoded(t, want, `{"@carrier":"UA","dep_delay":"40","gate_no":"B"}`, `{"Carrier":"UA","DepDelay":40.0,"door":"B"}`,
		`{"carrier":"UA","DEP_DELAY":40,"Door":"B","other":1}`, `{"Carrier":"UA","DepDelay":40,"dep_delay":1,"door":"B"}`)
	expectDecoded(t, map[int][]*[1]flight{7: {{{DepDelay: 1}}, nil}}, `{"7":[[{"dep_delay":1}],null]}`)
	expectDecoded(t, flight{}, `{}`, `null`, `{"dep_delay":null}`)
	expectUndecodable[*flight](t, `{"delay":1}`, "none of the fields")
	expectUndecodable[[]flight](t, `[{},{"dep_delay":true}]`, "field [1].DepDelay must be")

	type page struct {
		Name  string `json:"title"`
		Title string `json:"subtitle"`
	}
	expectDecoded(t, page{"a", "b"}, `{"title":"a","subtitle":"b"}`, `{"Name":"a","Title":"b"}`, `{"name":"a","title":"b"}`)
	expectDecoded(t, page{Title: "b"}, `{"subtitle":"b"}`, `{"Title":"b"}`)
	expectUndecodable[page](t, `{"title":"a"}`, "ambiguous")
}

func TestJSONDecoderEmbeddedStructs(t *testing.T) {
	type Owner struct {
		Owner  string
		Tenant string `json:"tenant_id"`
		ID     int    `json:"id"`
		Shared int
	}
	type Audit struct {
		*Audit
		By     string
		Shared int
	}
	type order struct {
		Owner
		*Audit
		ID int `json:"id"`
	}
	const flat = `{"Owner":"o","tenant_id":"t","By":"b","id":1,"Shared":2}`
	var want order
	if err := json.Unmarshal([]byte(flat), &want); err != nil || want.Tenant != "t" {
		t.Fatal(want, err)
	}
	expectDecoded(t, want, flat, `{"owner":"o","Tenant":"t","by":"b","ID":1}`,
		`{"Owner":{"Owner":"o","Tenant":"t"},"Audit":{"By":"b"},"ID":1,"By":"other"}`)
	expectDecoded(t, order{ID: 1}, `{"id":1}`)
}

func TestJSONDecoderTextAndBase64(t *testing.T) {
	type price struct{ Amount cents }
	expectDecoded(t, price{cents{1250}}, `{"Amount":"1250"}`, `{"Amount":"BOI="}`, `{"Amount":"base64:BOI="}`)
	expectDecoded(t, price{}, `{}`, `{"Amount":null}`)
	expectDecoded(t, cents{1250}, `"1250"`, `"BOI="`)
	expectDecoded(t, map[cents]bool{{1250}: true}, `{"1250":true}`, `[["BOI=",true]]`)
	expectUndecodable[map[cents]bool](t, `{"1250":true,"BOI=":false}`, "occurs twice")
	expectUndecodable[price](t, `{"Amount":"12.5"}`, `field Amount must be codec_test.cents, not "12.5"`)

	expectDecoded(t, anyWord{"a b"}, `"a b"`, `"base64:YSBi"`)
	expectUndecodable[anyWord](t, `"done"`, "ambiguous")
	expectDecoded(t, json.RawMessage(`"done"`), `"done"`, `"base64:ImRvbmUi"`)
	expectUndecodable[json.RawMessage](t, `"ImRvbmUi"`, "ambiguous")
	expectUndecodable[struct{ A json.RawMessage }](t, `{"A":"MTIz"}`, "ambiguous")
	expectDecoded(t, json.RawMessage(`"base64:a b"`), `"base64:a b"`)
	expectDecoded(t, json.RawMessage(`{"a":1}`), `{"a":1}`)
	expectDecoded(t, json.RawMessage(`[49,50]`), `[49,50]`)
	expectDecoded(t, net.ParseIP("192.0.2.1"), `"192.0.2.1"`)
	expectDecoded(t, netip.MustParseAddr("192.0.2.1"), `"192.0.2.1"`, `"wAACAQ=="`)
	expectDecoded(t, []byte("abc"), `"YWJj"`, `[97,98,99]`)

	d, err := codec.JSONDecoder[*timestamppb.Timestamp]()
	var got *timestamppb.Timestamp
	if err != nil || d.Decode([]byte(`"CAc="`), &got) != nil || got.GetSeconds() != 7 {
		t.Errorf("got the message %v and %v", got, err)
	}
	expectUndecodable[*timestamppb.Timestamp](t, `null`, "must be")
}

func TestJSONDecoderLimitsMemory(t *testing.T) {
	expectUndecodable[[]struct{ A [4096]byte }](t, fmt.Sprintf("[%s{}]", strings.Repeat("{},", 10_000)), "larger than")
}

// price has a JSON form with another member than its field.
type price struct {
	Cents    int
	Currency string
}

func (p *price) UnmarshalJSON(text []byte) error {
	var form struct {
		Euros    int
		Currency string
	}
	err := json.Unmarshal(text, &form)
	*p = price{form.Euros * 100, form.Currency}
	return err
}

func TestJSONDecoderCallsMethodOfStruct(t *testing.T) {
	d, err := codec.JSONDecoder[[]price]()
	var got []price
	if err == nil {
		err = d.Decode([]byte(`[{"euros":2,"currency":"EUR"},{"Cents":5,"Currency":"EUR"}]`), &got)
	}
	if want := []price{{200, "EUR"}, {5, "EUR"}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}
