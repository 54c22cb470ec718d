package gojson

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// weekday has the JSON methods that generators of enumerations write.
type weekday int

func (d weekday) MarshalJSON() ([]byte, error) { return json.Marshal(time.Weekday(d).String()) }

func (d *weekday) UnmarshalJSON(text []byte) error {
	for *d = range weekday(7) {
		if string(text) == strconv.Quote(time.Weekday(*d).String()) {
			return nil
		}
	}
	return fmt.Errorf("%s is not a weekday", text)
}

// number is a JSON number as a value, and has a text form for keys.
type number struct{ N int }

func (n number) MarshalJSON() ([]byte, error)     { return n.MarshalText() }
func (n number) MarshalText() ([]byte, error)     { return fmt.Append(nil, n.N), nil }
func (n *number) UnmarshalJSON(text []byte) error { return n.UnmarshalText(text) }

func (n *number) UnmarshalText(text []byte) (err error) {
	n.N, err = strconv.Atoi(string(text))
	return err
}

// currency is a string whose JSON is in upper case.
type currency string

func (c currency) MarshalJSON() ([]byte, error) { return json.Marshal(strings.ToUpper(string(c))) }

func (c *currency) UnmarshalJSON(text []byte) error {
	return json.Unmarshal([]byte(strings.ToLower(string(text))), (*string)(c))
}

// tag has text methods, of which encoding/json calls only the second for a key. It therefore cannot read its own output.
type tag string

func (t tag) MarshalText() ([]byte, error) { return []byte("#" + t), nil }

func (t *tag) UnmarshalText(text []byte) error {
	*t = tag(text[min(len(text), 1):])
	return nil
}

// ordinal counts from one in its JSON, so most of its names stand for different keys under the two rules.
type ordinal uint8

func (o ordinal) MarshalJSON() ([]byte, error) { return json.Marshal(fmt.Sprint(int(o) + 1)) }

func (o *ordinal) UnmarshalJSON(text []byte) error {
	n, err := strconv.Atoi(strings.Trim(string(text), `"`))
	*o = ordinal(n - 1)
	return err
}

// checkKeys checks the laws for maps. If isStandard is not set, the names of encoding/json would be misread.
func checkKeys[K comparable](t *testing.T, keys *rapid.Generator[K], isStandard bool) {
	c, err := For(reflect.TypeFor[map[K]int]())
	if err != nil {
		t.Fatal(err)
	}
	t.Run(reflect.TypeFor[K]().Name(), rapid.MakeCheck(func(t *rapid.T) {
		m := rapid.MapOfN(keys, rapid.Int(), 0, 4).Draw(t, "map")
		written, err := c.Marshal(&m)
		if want, _ := json.Marshal(m); err != nil || (isStandard && string(written) != string(want)) {
			t.Fatalf("wrote %s and %v, want %s", written, err, want)
		}
		if dynamic, err := MarshalAny(m); err != nil || string(dynamic) != string(written) {
			t.Fatalf("wrote %s and %v in an interface, want %s", dynamic, err, written)
		}
		texts := [][]byte{written}
		if stored, err := jsonv2.Marshal(m, standard); err == nil { // as v0.15 wrote it
			texts = append(texts, stored)
		}
		for _, text := range texts {
			var read map[K]int
			if err := c.Unmarshal(text, &read); err != nil || !maps.Equal(read, m) {
				t.Fatalf("read %s as %v and %v", text, read, err)
			}
			var got, want map[string]int
			renamed := c.RenameKeys(string(text))
			if json.Unmarshal([]byte(renamed), &got) != nil || json.Unmarshal(written, &want) != nil || !maps.Equal(got, want) {
				t.Fatalf("renamed %s to %s, want %s", text, renamed, written)
			}
		}
	}))
}

func TestKeysWithMethods(t *testing.T) {
	const word = `[a-c<"]{0,2}[a-c]`
	checkKeys(t, rapid.Map(rapid.IntRange(0, 6), func(n int) weekday { return weekday(n) }), true)
	checkKeys(t, rapid.Make[number](), true)
	checkKeys(t, rapid.Map(rapid.StringMatching(word), func(s string) currency { return currency(s) }), true)
	checkKeys(t, rapid.Map(rapid.StringMatching(word), func(s string) tag { return tag(s) }), false)
	checkKeys(t, rapid.Make[ordinal](), false)
	if text, err := MarshalAny(map[*big.Int]weekday{big.NewInt(7): 1}); string(text) != `{"7":"Monday"}` {
		t.Errorf("got %s and %v", text, err)
	}
}
