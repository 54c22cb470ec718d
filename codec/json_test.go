package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/big"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// jsonProperty checks that a value survives a round trip through JSON, using only the description of its type.
func jsonProperty(t *rapid.T) {
	p := drawProgram(t)
	v := reflect.New(p.typ)
	drawValue(t, v.Elem())
	raw, err := p.append(nil, v.UnsafePointer())
	if err != nil {
		t.Fatal(err)
	}
	c, err := JSON("postcard/1", p.description)
	if err != nil {
		t.Fatal(err)
	}
	var text json.RawMessage
	if err := c.Decode(raw, &text); err != nil || !json.Valid(text) {
		t.Fatalf("%v %x is the JSON %q: %v", p.typ, raw, text, err)
	}
	if again, err := c.Append([]byte("x"), &text); err != nil || !bytes.Equal(again[1:], raw) {
		t.Fatalf("%v: %s is encoded as %x, want %x: %v", p.typ, text, again, raw, err)
	}
	if len(raw) > 0 && c.Decode(raw[:len(raw)-1], new(json.RawMessage)) == nil {
		t.Fatalf("%v: a prefix of %x is accepted", p.typ, raw)
	}
}

func TestRandomJSON(t *testing.T) {
	t.Parallel()
	rapid.Check(t, jsonProperty)
}

func FuzzRandomJSON(f *testing.F) { f.Fuzz(rapid.MakeFuzz(jsonProperty)) }

// The JSON of every time converts back, also outside the years that RFC 3339 allows.
func TestJSONOfAnyTime(t *testing.T) {
	t.Parallel()
	typed := Must(For[time.Time]())
	c := Must(JSON(typed.Name(), Description(typed)))
	rapid.Check(t, func(t *rapid.T) {
		at := time.Unix(rapid.Int64().Draw(t, "seconds"), rapid.Int64Range(0, 999999999).Draw(t, "nanoseconds"))
		var text json.RawMessage
		raw, err := typed.Append(nil, &at)
		if err = errors.Join(err, c.Decode(raw, &text)); err != nil {
			t.Fatal(err)
		}
		if again, err := c.Append(nil, &text); err != nil || !bytes.Equal(again, raw) {
			t.Fatalf("%s is encoded as %x, want %x: %v", text, again, raw, err)
		}
	})
}

type jsonSample struct {
	Name  string
	Price float64
	Count uint16
	Data  []byte
	At    time.Time
	Tags  map[string]int
	Next  *jsonSample
	Ways  []term
}

func sampleJSON(t *testing.T) (Codec[jsonSample], Codec[json.RawMessage]) {
	typed := Must(For[jsonSample](terms(Member[term, literal](0), Member[term, note](3))))
	c, err := JSON(typed.Name(), Description(typed))
	if err != nil || c.Fingerprint() != typed.Fingerprint() || Description(c) != Description(typed) {
		t.Fatal(err)
	}
	return typed, c
}

// Except for unions, the JSON is compatible with encoding/json.
func TestJSONMatchesEncodingJSON(t *testing.T) {
	t.Parallel()
	typed, c := sampleJSON(t)
	v := jsonSample{Name: "a\"\n\x01ü<", Price: 1e-7, Count: 7, Data: []byte{1, 2}, At: time.Unix(1, 5).UTC(), Tags: map[string]int{"b": 1, "a": -2}, Ways: []term{}}
	raw, err := typed.Append(nil, &v)
	if err != nil {
		t.Fatal(err)
	}
	var text json.RawMessage
	if err := c.Decode(raw, &text); err != nil {
		t.Fatal(err)
	}
	var back jsonSample
	if err := json.Unmarshal(text, &back); err != nil || !reflect.DeepEqual(back, v) {
		t.Errorf("%s: %+v, want %+v, %v", text, back, v, err)
	}
}

// FieldError.Field identifies the invalid field.
func TestFieldError(t *testing.T) {
	t.Parallel()
	_, c := sampleJSON(t)
	for text, want := range map[string]string{
		`[]`:                        "",
		`{"Nam":"x"}`:               "Nam",
		`{"Count":-1}`:              "Count",
		`{"Data":"?"}`:              "Data",
		`{"Tags":{"a":1,"b":"2"}}`:  "Tags[b]",
		`{"Next":{"Next":{"X":1}}}`: "Next.Next.X",
		`{"Ways":[{"0":1},5]}`:      "Ways[1]",
	} {
		raw := json.RawMessage(text)
		_, err := c.Append(nil, &raw)
		if e, ok := errors.AsType[*FieldError](err); !ok || e.Field != want || !errors.Is(err, ErrValue) {
			t.Errorf("%s: got %v in field %+v, want %q", text, err, e, want)
		}
	}
}

// Escape sequences decode to the characters that they represent.
func TestJSONEscapes(t *testing.T) {
	t.Parallel()
	c, err := JSON("postcard/1", "string")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{`"\ud83d\ude00"`: "😀", `"\\ud83d"`: `\ud83d`, `"\u00fc\n"`: "ü\n", `"\ufffd"`: "\ufffd"} {
		raw := json.RawMessage(text)
		if b, err := c.Append(nil, &raw); err != nil || string(b[1:]) != want {
			t.Errorf("%s is %q, %v", text, b, err)
		}
	}
}

// Error messages name the problem and the field.
func TestJSONErrors(t *testing.T) {
	t.Parallel()
	_, c := sampleJSON(t)
	for text, want := range map[string]string{
		`{"Name":"x"`:                           "not JSON",
		`{} {}`:                                 "more than one value",
		"{\"Name\":\"M\xfcller\"}":              "byte 11 is 0xfc",
		`{"Name":"\ud83d"}`:                     `unpaired surrogate: \ud83d`,
		`{"Name":"\ud83d\ud83d"}`:               `unpaired surrogate: \ud83d`,
		`{"Name":"\\\udc00x"}`:                  `unpaired surrogate: \udc00`,
		`[]`:                                    "the value must be an object with the fields Name, Price, Count",
		`{"Nam":"x"}`:                           `unknown field "Nam" in the value; valid fields are Name, Price`,
		`{"Name":"a","Name":"b"}`:               `two members named "Name"`,
		`{"Tags":{"a":1,"a":2}}`:                "field Tags: ",
		`{"At":"10100-02-29T00:00:00Z"}`:        "field At must be time.Time",
		`{"At":"999999999999-01-01T00:00:00Z"}`: "field At must be time.Time",
		`{"Name":5}`:                            "field Name must be string, not 5",
		`{"Price":"5"}`:                         `field Price must be float64, not "5"`,
		`{"Count":70000}`:                       "field Count must be uint16, not 70000",
		`{"Count":-1}`:                          "field Count must be uint16, not -1",
		`{"Count":1.5}`:                         "field Count must be uint16, not 1.5",
		`{"At":"yesterday"}`:                    `field At must be time.Time, not "yesterday"`,
		`{"Data":"?"}`:                          "field Data must be Base64",
		`{"Tags":{"a":1,"b":"2"}}`:              `field Tags[b] must be int64, not "2"`,
		`{"Next":{"Next":{"X":1}}}`:             `unknown field "X" in field Next.Next`,
		`{"Ways":[{"2":{}}]}`:                   `field Ways[0] must be an object with one of the keys "0", "3", not an object`,
		`{"Ways":[{"0":1},5]}`:                  `field Ways[1] must be an object with one of the keys "0", "3", not 5`,
	} {
		raw := json.RawMessage(text)
		if _, err := c.Append(nil, &raw); !errors.Is(err, ErrValue) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// The formats other than postcard also have a JSON form.
func TestJSONOfOtherCodecs(t *testing.T) {
	t.Parallel()
	show := func(name, description string, raw []byte) string {
		c, err := JSON(name, description)
		if err != nil {
			return err.Error()
		}
		var text json.RawMessage
		if err := c.Decode(raw, &text); err != nil {
			return err.Error()
		}
		if again, err := c.Append(nil, &text); err != nil || !bytes.Equal(again, raw) {
			t.Errorf("%s: %x is encoded as %x, %v", text, raw, again, err)
		}
		return string(text)
	}
	type sample struct {
		A int
		B []string
		C float64
	}
	raw, err := Must(CBOR[sample]()).Append(nil, &sample{-1, []string{"x"}, 1.5})
	if err != nil {
		t.Fatal(err)
	}
	for _, got := range [][2]string{
		{show("cbor/1", "", raw), `{"A":-1,"B":["x"],"C":1.5}`},
		{show("raw/1", "", []byte("abc")), `"YWJj"`},
		{show("binary/1", "binary(main.T)", []byte("abc")), `"base64:YWJj"`},
		{show("binary/1", "binary(netip.Addr)", []byte{127, 0, 0, 1}), `"127.0.0.1"`},
		{show("binary/1", "binary(url.URL)", []byte("http://a/b?c")), `"http://a/b?c"`},
	} {
		if got[0] != got[1] {
			t.Errorf("printed %s, want %s", got[0], got[1])
		}
	}
	if _, err := JSON("other/1", ""); !errors.Is(err, ErrType) {
		t.Errorf("unknown codec: %v", err)
	}
}

// A small input cannot produce large JSON, whatever the description is.
func TestHostileJSON(t *testing.T) {
	t.Parallel()
	for _, description := range []string{"[]{}", "[][99999999]{}", "[][][]{" + strings.Repeat("x", 30000) + " u8}", "[]" + strings.Repeat("{a ", 90) + "{}" + strings.Repeat("}", 90)} {
		c, err := JSON("postcard/1", description)
		if err != nil {
			t.Fatal(err)
		}
		var text json.RawMessage
		err = c.Decode([]byte{0xff, 0xff, 0xff, 0xff, 7}, &text)
		if !errors.Is(err, ErrMalformed) || len(text) > 0 {
			t.Errorf("%.40s: %d bytes of text, %v", description, len(text), err)
		}
	}
}

// Untyped JSON is passed through unchanged.
func TestUntypedJSON(t *testing.T) {
	t.Parallel()
	c, err := JSON("binary/1", "binary(stream.document)")
	if err != nil {
		t.Fatal(err)
	}
	text := json.RawMessage(`{"b": 1.50, "a": null}`)
	raw, err := c.Append([]byte("x"), &text)
	if err != nil || string(raw) != "x"+string(text) {
		t.Errorf("encoded as %q, %v", raw, err)
	}
	var again json.RawMessage
	if err := c.Decode(raw[1:], &again); err != nil || string(again) != string(text) {
		t.Errorf("decoded as %s, %v", again, err)
	}
	for _, bad := range []string{"", "{", "1 2", "\"\xff\""} {
		text := json.RawMessage(bad)
		if _, err := c.Append(nil, &text); !errors.Is(err, ErrValue) {
			t.Errorf("%q is encoded: %v", bad, err)
		}
		if err := c.Decode([]byte(bad), &again); !errors.Is(err, ErrMalformed) {
			t.Errorf("%q is decoded: %v", bad, err)
		}
	}
}

// Many small values need no more memory than one large value, and missing fields cannot inflate the encoding without limit.
func TestJSONInputMemory(t *testing.T) {
	text := json.RawMessage("[" + strings.Repeat(`{"A":[]},{},`, 10_000) + "{}]")
	for _, c := range []struct {
		description string
		want        error
	}{
		{"[]{A []u32}", nil},
		{"[]{A []u32, B [4096]u8}", errMissingBytes},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		out, err := Must(JSON("postcard/1", c.description)).Append(nil, &text)
		runtime.ReadMemStats(&after)
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %d bytes and %v, want %v", c.description, len(out), err, c.want)
		}
		if used := after.TotalAlloc - before.TotalAlloc; err == nil && used > 10*uint64(len(text)) {
			t.Errorf("%s: allocated %d bytes for %d bytes of input", c.description, used, len(text))
		}
	}
}

// Replicas decide with LenientJSON whether a command succeeds, so it accepts the same values in every release.
func TestLenientJSONRulesAreFixed(t *testing.T) {
	t.Parallel()
	typed := Must(For[jsonSample](terms(Member[term, literal](0), Member[term, note](3))))
	c := Must(LenientJSON(typed.Name(), Description(typed)))
	for text, want := range map[string]bool{
		`{"Name":1,"Name":"b"}`:          true,
		`{"Tags":{"a":"x","a":2}}`:       true,
		`{"At":"10000-01-01T00:00:00Z"}`: false,
	} {
		if _, err := c.Append(nil, new(json.RawMessage(text))); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// Integers keep all their digits, and CBOR rejects values that it would change or could not decode.
func TestJSONNumbersAtTheLimits(t *testing.T) {
	t.Parallel()
	postcard, cbor := Must(JSON("postcard/1", Description(Must(For[big.Int]())))), Must(JSON("cbor/1", ""))
	for _, c := range []Codec[json.RawMessage]{postcard, cbor} {
		for _, text := range []string{"18446744073709551617", "-" + strings.Repeat("1234500000", 1000)} {
			var again json.RawMessage
			encoded, err := c.Append(nil, new(json.RawMessage(text)))
			if err = errors.Join(err, c.Decode(encoded, &again)); err != nil || string(again) != text {
				t.Errorf("%s: %.40s became %.40s, %v", c.Name(), text, again, err)
			}
		}
	}
	for _, text := range []string{"1e999", `{"a":1,"a":2}`, strings.Repeat("[", MaxDepth+1) + strings.Repeat("]", MaxDepth+1)} {
		if _, err := cbor.Append(nil, new(json.RawMessage(text))); !errors.Is(err, ErrValue) {
			t.Errorf("%s: got %v, want ErrValue", text, err)
		}
	}
}

// JavaScript and the canonical form of JSON values write a large whole number with an exponent.
func TestJSONLargeIntegerWithExponent(t *testing.T) {
	for _, test := range []struct{ description, text, want string }{
		{"i64", "1.7e+18", "1700000000000000000"},
		{"i64", "-10000000000000000e0", "-10000000000000000"},
		{"u64", "1e19", "10000000000000000000"},
		{"bigint", "1e20", "100000000000000000000"},
		{"i64", "1e19", ""},
		{"i64", "1e3", ""},
		{"i64", "100000000000000005e-1", ""},
		{"bigint", "1e300", ""},
	} {
		c, err := JSON("postcard/1", test.description)
		if err != nil {
			t.Fatal(err)
		}
		input := json.RawMessage(test.text)
		var got json.RawMessage
		if encoded, err := c.Append(nil, &input); err == nil {
			if err := c.Decode(encoded, &got); err != nil {
				t.Fatal(err)
			}
		}
		if string(got) != test.want {
			t.Errorf("%s as %s is %q, want %q", test.text, test.description, got, test.want)
		}
	}
}

func TestJSONLargeIntegerInCBOR(t *testing.T) {
	typed, err := CBOR[int64]()
	if err != nil {
		t.Fatal(err)
	}
	c, err := JSON(typed.Name(), Description(typed))
	if err != nil {
		t.Fatal(err)
	}
	input := json.RawMessage("10000000000000000e0")
	encoded, err := c.Append(nil, &input)
	var got int64
	if err := errors.Join(err, typed.Decode(encoded, &got)); err != nil || got != 1e16 {
		t.Errorf("got %d, %v", got, err)
	}
}
