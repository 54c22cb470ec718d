package jsonvalue

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

var canonicalForms = map[string]string{
	` { "b" : [ 1 , true , null , { } , [ ] ] , "a" : false } `:          `{"a":false,"b":[1,true,null,{},[]]}`,
	`{"10":1,"9":2,"é":3,"Z":4}`:                                         `{"10":1,"9":2,"Z":4,"é":3}`,
	`"\u00e9\ud83d\ude00\/\u003c\t\u000A\"\\,:"`:                         `"é😀/<\u0009\n\"\\,:"`,
	"{\"\x7f\":\"a\x7f\"}":                                               `{"\u007f":"a\u007f"}`,
	`[1.0,1e0,10e-1,100e-2,1.50,15E-1,1e3,-2.5e+1]`:                      `[1,1,1,1,1.5,1.5,1000,-25]`,
	`[-0,-0.0,0e99999999999999999999,0.000]`:                             `[0,0,0,0]`,
	`[1e-06,0.0000001,1e-07,5e-324,1e308,0.1]`:                           `[0.000001,1e-7,1e-7,5e-324,1e+308,0.1]`,
	`[9007199254740991.0,9007199254740992.0,1e20,1.5e300]`:               `[9007199254740991,9.007199254740992e+15,1e+20,1.5e+300]`,
	`[9007199254740993,-10769150350006150715113082367]`:                  `[9007199254740993,-10769150350006150715113082367]`,
	`{"a]":{"z":[],"y":1},"a\\":2,"a\"":3,"a\n":4,"a\t":5,"a":6,"a ":7}`: `{"a":6,"a\u0009":5,"a\n":4,"a ":7,"a\"":3,"a\\":2,"a]":{"y":1,"z":[]}}`,
	`0.12345678901234567890123`:                                          `0.12345678901234567890123`,
}

func TestCanonical(t *testing.T) {
	for text, want := range canonicalForms {
		if got, err := Canonical(nil, []byte(text)); err != nil || string(got) != want {
			t.Errorf("Canonical(%s) = %s, %v; want %s", text, got, err, want)
		}
	}
	deep := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	if _, err := Parse([]byte(deep(MaxDepth))); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]string{
		``:                               "not JSON",
		`NaN`:                            "not JSON",
		`1 2`:                            "not JSON",
		`{"a":1,"\u0061":2}`:             `two members named "a"`,
		`"\ud83d"`:                       "unpaired surrogate",
		"\"\xff\"":                       "UTF-8",
		`1e309`:                          "range",
		`1e-99999999999999999999`:        "range",
		deep(MaxDepth + 1):               "100 levels",
		strings.Repeat("9", MaxDigits+1): "1000 digits",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.40s): got %v, want an error with %q", text, err, want)
		}
		if _, err := Canonical(nil, []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Canonical(%.40s): got %v, want an error with %q", text, err, want)
		}
	}
}

// The canonical form has the same value as its input, and is its own canonical form.
func FuzzCanonical(f *testing.F) {
	for text := range canonicalForms {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		once, err := Canonical(nil, []byte(text))
		before, errParse := Parse([]byte(text))
		if (err == nil) != (errParse == nil) {
			t.Fatalf("%s: Canonical returned %v, and Parse returned %v", text, err, errParse)
		}
		if err != nil {
			return
		}
		after, err := Parse(once)
		if err != nil || !reflect.DeepEqual(before, after) || string(Append(nil, after)) != string(once) {
			t.Errorf("%s became %s and then %v, %v", text, once, after, err)
		}
	})
}

// Many small values need no more memory than one large value.
func TestCanonicalBuildsNoTree(t *testing.T) {
	text := []byte("[" + strings.Repeat(`{"":{}},[],`, 20_000) + "1]")
	if n := testing.AllocsPerRun(1, func() {
		if _, err := Canonical(nil, text); err != nil {
			t.Error(err)
		}
	}); n > 100 {
		t.Errorf("%v allocations", n)
	}
}

func TestEqual(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{`{"a":1e20, "b":"é"}`, `{"b":"\u00e9","a":100000000000000000000}`, true},
		{`9007199254740993`, `9007199254740992`, false},
		{`9007199254740993`, `9007199254740993.0`, true},
		{`[1,2]`, `[2,1]`, false},
		{`{"a":null}`, `{}`, false},
		{`"1"`, `1`, false},
		{`null`, `[]`, false},
		{`"\ud83d"`, `"\ud83d"`, true},
	} {
		if Equal(c.a, c.b) != c.want || Equal(c.b, c.a) != c.want {
			t.Errorf("Equal(%s, %s) is not %v", c.a, c.b, c.want)
		}
	}
}

func TestAdd(t *testing.T) {
	for _, c := range []struct {
		a, b, want string
		err        error
	}{
		{"", "5", "5", nil},
		{"9223372036854775807", "1.0", "9223372036854775808", nil},
		{"1", "-1", "0", nil},
		{"10", "9.99", "19.990000000000002", nil},
		{"0.5", "0.5", "1", nil},
		{"1e308", "1", "1e+308", nil},
		{"1e308", "1e308", "", ErrRange},
		{"9007199254740993", "0.5", "", ErrRange},
		{strings.Repeat("9", MaxDigits), "1", "", ErrRange},
		{"null", "1", "", ErrNotNumber},
		{"1", `"1"`, "", ErrNotNumber},
	} {
		if got, err := Add(c.a, c.b); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("Add(%.30s, %s) = %.30s, %v; want %s, %v", c.a, c.b, got, err, c.want, c.err)
		}
	}
}

func TestMerge(t *testing.T) {
	for name, c := range map[string][4]string{ // stored, seen, next, result
		"unknown member":  {`{"N":1,"x":2}`, `{"N":1}`, `{"N":3}`, `{"N":3,"x":2}`},
		"nested":          {`{"A":{"N":1,"x":2}}`, `{"A":{"N":1}}`, `{"A":{"N":3}}`, `{"A":{"N":3,"x":2}}`},
		"other case":      {`{"n":1}`, `{"N":1}`, `{"N":3}`, `{"n":3}`},
		"missing members": {`{"N":1}`, `{"N":1,"A":0,"B":0}`, `{"N":1,"A":0,"B":2}`, `{"B":2,"N":1}`},
		"rounded number":  {`{"F":9007199254740993,"N":1}`, `{"F":9007199254740992,"N":1}`, `{"F":9007199254740992,"N":2}`, `{"F":9007199254740993,"N":2}`},
		"map entries":     {`{"a":1,"A":2}`, `{"a":1,"A":2}`, `{"A":2,"b":3}`, `{"A":2,"b":3}`},
		"moved element":   {`[{"N":1,"x":1},{"N":2,"x":2}]`, `[{"N":1},{"N":2}]`, `[{"N":2},{"N":3},{"N":1}]`, `[{"N":2,"x":2},{"N":3},{"N":1,"x":1}]`},
		"sliding window":  {`[{"N":1,"x":1},{"N":2,"x":2}]`, `[{"N":1},{"N":2}]`, `[{"N":2},{"N":3}]`, ""},
		"edited element":  {`[{"K":1,"N":1,"x":1}]`, `[{"K":1,"N":1}]`, `[{"K":1,"N":5}]`, ""},
		"edited neighbor": {`[{"N":1,"x":1},{"N":2}]`, `[{"N":1},{"N":2}]`, `[{"N":1},{"N":3}]`, `[{"N":1,"x":1},{"N":3}]`},
		"nested data":     {`[{"A":[{"N":1,"x":{"y":[0]}}]}]`, `[{"A":[{"N":1}]}]`, `[{"A":[{"N":2}]}]`, ""},
		"unclear element": {`[{"N":1,"x":1}]`, `[{"N":1}]`, `[{"N":5},{"N":6}]`, ""},
		"nothing to lose": {`[{"n":1}]`, `[{"N":1}]`, `[{"N":5},{"N":6}]`, `[{"N":5},{"N":6}]`},
		"null":            {`{"A":null}`, `{"A":{"N":0}}`, `{"A":{"N":1}}`, `{"A":{"N":1}}`},

		"unknown false": {`[{"N":1,"x":false}]`, `[{"N":1}]`, `[{"N":2}]`, ""},
		"null and omitted members are no data": {
			`[{"N":1,"a":null,"b":false,"c":0,"d":"","e":[],"f":{},"g":{"h":0}}]`, `[{"N":1}]`, `[{"N":2}]`,
			`[{"N":2,"a":null,"b":false,"c":0,"d":"","e":[],"f":{},"g":{"h":0}}]`,
		},
		"omitted member in another case":   {`{"n":0,"x":1}`, `{}`, `{"N":3}`, `{"n":3,"x":1}`},
		"omitted struct":                   {`{"a":{"n":0,"x":1}}`, `{}`, `{"A":{"N":3}}`, `{"a":{"n":3,"x":1}}`},
		"new map entry in another case":    {`{"a":1}`, `{"a":1}`, `{"A":2,"a":1}`, `{"A":2,"a":1}`},
		"element gains a member":           {`[{"K":1,"n":0}]`, `[{"K":1}]`, `[{"K":1,"N":2}]`, `[{"K":1,"n":2}]`},
		"element drops a member":           {`[{"K":1,"n":2}]`, `[{"K":1,"N":2}]`, `[{"K":1}]`, `[{"K":1}]`},
		"element with data gains a member": {`[{"K":1,"x":1}]`, `[{"K":1}]`, `[{"K":1,"N":2}]`, ""},
		"element with data drops a member": {`[{"K":1,"N":2,"x":1}]`, `[{"K":1,"N":2}]`, `[{"K":1}]`, ""},
		"element that is converted":        {`[{"lat":1}]`, `["1"]`, `["2"]`, `["2"]`},
	} {
		if got, err := Merge(c[0], c[1], c[2], "B", "c", "d", "e", "f", "g", "N"); got != c[3] || (err != nil) != (c[3] == "") {
			t.Errorf("%s: got %s, %v, want %s", name, got, err, c[3])
		}
	}
}
