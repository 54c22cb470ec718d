package gojson

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"
)

type base struct {
	Tenant string `json:"tenant" mosaik:"owner"`
	Region string
}

// Tree is recursive, and embeds a pointer to itself.
type Tree struct {
	*Tree
	Name     string `mosaik:"name"`
	Children []Tree `json:"children,omitempty"`
}

// Forest and grove contain each other through unnamed types.
type (
	Forest struct{ Groves []*grove }
	grove  struct {
		Size   int `mosaik:"size"`
		Others []*grove
		Forest *Forest
	}
)

func TestDifferencesFromStandardLibrary(t *testing.T) {
	type tagged struct {
		base
		Count    int    `json:"n,string" mosaik:"count"`
		Empty    string `json:",omitempty" mosaik:"empty"`
		Included string `json:"-" mosaik:"included"`
		Cache    func() `mosaik:"-"`
		secret   int    `mosaik:"-"`
	}
	type named struct {
		base `mosaik:"base"`
		Time time.Time
	}
	for want, value := range map[string]any{
		`{"owner":"a","Region":"b","count":"3","included":"c"}`:            tagged{base: base{"a", "b"}, Count: 3, Included: "c", secret: 0},
		`{"base":{"owner":"a","Region":""},"Time":"0001-01-01T00:00:00Z"}`: named{base: base{Tenant: "a"}},
		`{"k":[{"name":"a","children":[{"name":"b"}]}]}`:                   map[string][]*Tree{"k": {{Name: "a", Children: []Tree{{Name: "b"}}}}},
		`{"Groves":[{"size":1,"Others":[{"size":2,"Others":null,"Forest":{"Groves":[{"size":3,"Others":null,"Forest":null}]}}],"Forest":null}]}`: Forest{
			[]*grove{{Size: 1, Others: []*grove{{Size: 2, Forest: &Forest{[]*grove{{Size: 3}}}}}}}},
		`[1.5,{"id":1234567890123456789}]`: []any{1.5, map[string]any{"id": json.Number("1234567890123456789")}},
		`{"n":7}`:                          map[string]big.Int{"n": *big.NewInt(7)},
		`{"Link":"aHR0cDovL3U6cEBo"}`:      struct{ Link url.URL }{url.URL{Scheme: "http", User: url.UserPassword("u", "p"), Host: "h"}},
	} {
		typ := reflect.TypeOf(value)
		c, err := For(typ)
		if err != nil {
			t.Fatal(err)
		}
		in, out := reflect.New(typ), reflect.New(typ)
		in.Elem().Set(reflect.ValueOf(value))
		if got, err := c.Marshal(in.Interface()); err != nil || string(got) != want {
			t.Errorf("%v: got %s and %v, want %s", typ, got, err, want)
		}
		if err := c.Unmarshal([]byte(want), out.Interface()); err != nil || !reflect.DeepEqual(out.Elem().Interface(), value) {
			t.Errorf("%s: got %+v and %v, want %+v", want, out.Elem(), err, value)
		}
	}
}

func unmarshal[T any](text string) error {
	c, err := For(reflect.TypeFor[T]())
	if err != nil {
		return err
	}
	return c.Unmarshal([]byte(text), new(T))
}

// account has methods that would ignore its mosaik tag.
type account struct {
	Hash string `mosaik:"-"`
}

func (a account) MarshalJSON() ([]byte, error) { return json.Marshal(struct{ Hash string }(a)) }

// defaulted sets a field while it is read.
type defaulted struct {
	N int `json:"n" mosaik:"n"`
}

func (d *defaulted) UnmarshalJSON([]byte) error {
	d.N = 42
	return nil
}

func TestMethodThatOnlyReads(t *testing.T) {
	var got []defaulted
	c, err := For(reflect.TypeOf(got))
	if err != nil || c.Plain || c.Unmarshal([]byte(`[{}]`), &got) != nil || got[0].N != 42 {
		t.Errorf("got %v and %v", got, err)
	}
}

func TestNothingIsLostSilently(t *testing.T) {
	type hidden struct{ n int }
	text, _ := For(reflect.TypeFor[string]())
	_, invalid := text.Marshal(new("\xff"))
	type (
		place struct{ Region string }
		left  struct{ place }
		right struct{ place }
	)
	for want, err := range map[string]error{
		"embedded *big.Int": unmarshal[struct {
			*big.Int
			Currency string
		}](`{}`),
		"embedded gojson.defaulted": unmarshal[struct {
			defaulted
			place
		}](`{}`),
		`member "Region"`: unmarshal[struct {
			left
			right
		}](`{}`),
		"none of the fields of struct": unmarshal[struct{ base }](`{"other":1}`),
		"Inner.n is not exported":      unmarshal[struct{ Inner []hidden }](fmt.Sprint(hidden{}.n)),
		"has no JSON form":             unmarshal[struct{ Err error }](`{}`),
		"only letters": unmarshal[struct {
			A int `mosaik:"a,b"`
		}](`{}`),
		"add the tag `json:\"-\"`": unmarshal[account](`{}`),
		"two fields": unmarshal[struct {
			A int `mosaik:"B"`
			B int
		}](`{}`),
		"omit the other fields": unmarshal[struct {
			time.Time
			Name string
		}](`{}`),
		"field Peers.0":      unmarshal[struct{ Peers []netip.Addr }](`{"Peers":["x"]}`),
		"none of the fields": unmarshal[*base](`{"tenant":"a"}`),
		"array":              unmarshal[[2]int](`[1,2,3]`),
		"UTF-8":              invalid,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if err := unmarshal[struct {
		A int `json:",omitempty"`
	}](`{"other":1}`); err != nil {
		t.Error(err)
	}
	for _, text := range []string{`{}`, `null`, `{"OWNER":"","other":1}`} {
		if err := unmarshal[base](text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestIntegerWithExponent(t *testing.T) {
	type event struct {
		Nanos int64
		Text  string
	}
	c, _ := For(reflect.TypeFor[event]())
	var got event
	if err := c.Unmarshal([]byte(`{"Nanos":-1.7e+18,"Text":"\\\" 1e+18"}`), &got); err != nil || got != (event{-17e17, `\" 1e+18`}) {
		t.Errorf("got %+v and %v", got, err)
	}
}

func TestPlain(t *testing.T) {
	type plain struct {
		Name  string `json:"name,omitempty"`
		Other []byte `json:"x" mosaik:"other"`
		At    map[string]*time.Time
	}
	for _, value := range []any{plain{}, 1, struct{ base }{}, net.IP{}, netip.Addr{}, json.RawMessage{}, [2]byte{}, map[int]int{}, []any{},
		struct {
			A int `json:"b"`
		}{}} {
		typ := reflect.TypeOf(value)
		c, err := For(typ)
		if want := typ.Name() == "plain" || typ.Name() == "int"; err != nil || c.Plain != want {
			t.Errorf("%v: got %+v and %v, want Plain: %v", typ, c, err, want)
		}
	}
}
