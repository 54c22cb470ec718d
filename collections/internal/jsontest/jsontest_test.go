package jsontest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/testnet"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func wantMismatch(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, collections.ErrTypeMismatch) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want ErrTypeMismatch with %q", err, text)
	}
}

func simulate(t *testing.T, name string, f func(*testing.T, context.Context, *testnet.Sim)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			net := testnet.Simulated(t, 3)
			net.DiscoverAll(t.Context())
			f(t, t.Context(), net)
		})
	})
}

// script creates the map "m" with JSON values, and stores text under the key "k". It returns a function that reads that key.
func script(ctx context.Context, net *testnet.Sim, text string) (stored func() string) {
	m := must(collections.NewMap[string, any](net.Node(0), "m"))
	must(m.Put(ctx, "k", json.RawMessage(text)))
	return func() string {
		check(m.Strong(ctx))
		v, _ := m.Get("k")
		return string(must(json.Marshal(v)))
	}
}

// status is an enumeration whose JSON is a word.
type status int

func (s status) MarshalText() ([]byte, error) {
	return []byte([]string{"open", "paid", "void"}[s]), nil
}

func (s *status) UnmarshalText(text []byte) error {
	*s = status(slices.Index([]string{"open", "paid"}, string(text)))
	if *s < 0 {
		return fmt.Errorf("unknown status %q", text)
	}
	return nil
}

type (
	Owned struct{ Tenant string }
	order struct {
		Owned
		Delay  int             `json:"dep_delay,omitempty"`
		Name   string          `json:"ignored" mosaik:"name"`
		Extra  json.RawMessage `json:"extra"`
		Amount json.Number     `json:"amount"`
		IP     net.IP          `json:"ip"`
		Peer   netip.Addr      `json:"peer"`
		Status status          `json:"status"`
	}
)

const orderJSON = `{"Tenant":"acme","amount":12.5,"dep_delay":40,"extra":"done","ip":"192.0.2.1","name":"n","peer":"::1","status":"paid"}`

var someOrder = order{Owned{"acme"}, 40, "n", json.RawMessage(`"done"`), "12.5", net.ParseIP("192.0.2.1"), netip.IPv6Loopback(), 1}

func TestConversionFollowsStandardLibrary(t *testing.T) {
	simulate(t, "reads and writes", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		stored := script(ctx, net, orderJSON)
		m, client := must(collections.NewMap[string, order](net.Node(1), "m")), must(collections.NewMapClient[string, order](net.Node(2), "m"))
		check(m.Strong(ctx))
		local, _ := m.Get("k")
		remote, _, err := client.Get(ctx, "k")
		if !reflect.DeepEqual(local, someOrder) || !reflect.DeepEqual(remote, someOrder) {
			t.Errorf("got %+v, and %+v and %v", local, remote, err)
		}
		must(client.Put(ctx, "k", someOrder))
		if got := stored(); got != orderJSON {
			t.Errorf("Put stores %s", got)
		}
		if _, err := m.Put(ctx, "k", order{Status: 2}); !errors.Is(err, codec.ErrValue) {
			t.Errorf("a value that its type cannot read: %v", err)
		}
		if got := m.Status().Values; !slices.Equal(got, []string{jsonvalue.Type}) {
			t.Errorf("the status has the types %v", got)
		}
	})
	simulate(t, "updates", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		stored := script(ctx, net, `{"DEP_DELAY":0,"dep_delay":0,"other":1,"tenant":"acme"}`)
		m := must(collections.NewMap[string, order](net.Node(1), "m"))
		for _, want := range []int{5, 0, 7} {
			must(m.Update(ctx, "k", func(o order, _ bool) (order, bool) { o.Delay = want; return o, true }))
			got, _ := m.Get("k")
			if text := stored(); got.Delay != want || !strings.Contains(text, `"other":1`) || !strings.Contains(text, `"tenant":"acme"`) {
				t.Errorf("after the update to %d, the handle reads %d from %s", want, got.Delay, text)
			}
			if !must(m.CompareAndSwap(ctx, "k", got, got)).OK {
				t.Error("the value that was read does not match")
			}
		}
	})
	simulate(t, "pops", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		list := must(collections.NewVec[any](net.Node(0), "v"))
		must(list.PushBack(ctx, json.RawMessage(orderJSON)))
		before := must(list.PushBack(ctx, json.RawMessage(`{"status":"void"}`))).Version
		client := must(collections.NewVecClient[order](net.Node(1), "v"))
		_, err := client.PopBack(ctx)
		wantMismatch(t, err, "unknown status")
		if out := must(client.PopFront(ctx)); !reflect.DeepEqual(out.Value, someOrder) || out.Version > before+2 { // a declaration and the pop
			t.Errorf("got %+v after version %d", out, before)
		}
	})
}

func TestJSONValuesOption(t *testing.T) {
	type user struct {
		Peer     netip.Addr `json:"peer"`
		Labels   any        `json:"labels"`
		Password string     `json:"-"`
	}
	ann := user{netip.IPv6Loopback(), "x", "secret"}
	if _, err := codec.For[struct {
		Password string `json:"-"`
	}](); !errors.Is(err, codec.ErrType) {
		t.Errorf("without the option, a field would be shown: %v", err)
	}
	simulate(t, "creates JSON values", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		m := must(collections.NewMap[string, user](net.Node(0), "m", collections.JSONValues()))
		must(m.Put(ctx, "k", ann))
		var backup bytes.Buffer
		must(m.Backup(ctx, &backup))
		source := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
		})
		restored := must(collections.NewMap[string, user](net.Node(1), "copy", collections.JSONValues(), collections.WithGroup(groups.StartFrom(source))))
		must(restored.Put(ctx, "other", ann))
		for name, key := range map[string]collections.JSON{"m": `"k"`, "copy": `"other"`} {
			api := must(collections.NewMapClient[collections.JSON, collections.JSON](net.Node(2), name))
			if got, _, err := api.Get(ctx, key); got != `{"labels":"x","peer":"::1"}` {
				t.Errorf("%s: got %s and %v", name, got, err)
			}
		}
	})
	simulate(t, "other values", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		typed := must(collections.NewMap[string, order](net.Node(0), "m"))
		must(typed.Put(ctx, "k", someOrder))
		_, err := must(collections.NewMap[string, order](net.Node(1), "m", collections.JSONValues())).Put(ctx, "k", someOrder)
		wantMismatch(t, err, "cannot change an existing collection")
		var export bytes.Buffer
		check(typed.Export(ctx, &export))
		_, err = must(collections.NewMap[string, order](net.Node(1), "copy", collections.JSONValues())).Import(ctx, &export)
		wantMismatch(t, err, "the export has the names of Go fields")
	})
}

// The replicas take "NaN" for a float, but encoding/json does not.
func TestPopWithKeyReadsFirst(t *testing.T) {
	simulate(t, "", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		list := must(collections.NewVec[any](net.Node(0), "v"))
		must(list.PushBack(ctx, "NaN"))
		_, err := must(collections.NewVec[float64](net.Node(0), "v")).PopFront(collections.WithIdempotencyKey(ctx, "k"))
		wantMismatch(t, err, "not applied")
		if list.Len() != 1 {
			t.Error("the pop has removed the element")
		}
	})
}

func TestAnyValueMayEmbedPrivateHelper(t *testing.T) {
	type counter struct {
		sync.Mutex
		N     int
		At    time.Time `json:",omitzero"`
		Extra any
	}
	if text, err := (coding.AnyCoder{}).Append(nil, &counter{N: 1, Extra: []any{struct{}{}, time.Time{}}}); string(text) != `{"Extra":[{},"0001-01-01T00:00:00Z"],"N":1}` {
		t.Errorf("got %s and %v", text, err)
	}
	if text, err := (coding.AnyCoder{}).Append(nil, &counter{Extra: errors.New("text")}); err == nil {
		t.Errorf("an error is stored as %s", text)
	}
}

// readOnly has a JSON method, but none that would show its field.
type readOnly struct{ text string }

func (r *readOnly) UnmarshalJSON(b []byte) error { r.text = string(b); return nil }

// encoding/json writes {} for both values, because it calls no method of a pointer for a copy.
func TestAnyValueLosesNoFieldsBehindMethods(t *testing.T) {
	if text, err := (coding.AnyCoder{}).Append(nil, map[string]any{"n": *big.NewInt(7), "t": map[time.Time]int{{}: 1}}); string(text) != `{"n":7,"t":{"0001-01-01T00:00:00Z":1}}` {
		t.Errorf("got %s and %v", text, err)
	}
	if text, err := (coding.AnyCoder{}).Append(nil, &readOnly{"text"}); err == nil {
		t.Errorf("a hidden field is stored as %s", text)
	}
}

// described returns the error for the value type V in a collection that does not follow encoding/json.
func described[V any]() error {
	types := must(coding.TypesOf(coding.PairOf[string, V, collections.JSON]{}, nil))
	s := &replica.Schema{Key: types.Row().Key, Types: []string{jsonvalue.Type}}
	types.AdoptSchema(s)
	return types.CheckSchema(s)
}

func TestCollectionWithDescribedJSON(t *testing.T) {
	type kept struct {
		Owned `mosaik:"Owned"`
		Delay int `json:"dep_delay" mosaik:"Delay"`
		Paid  status
		Name  string `json:"name"`
	}
	simulate(t, "", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		// As in an import, a client creates the values. The replica has no types, so it declares none.
		must(collections.NewMap[collections.JSON, collections.JSON](net.Node(0), "m", collections.Voter()))
		must(must(collections.NewMapClient[string, any](net.Node(0), "m")).Put(clientopt.WithDescribedJSON(ctx), "k", nil))
		stored := script(ctx, net, orderJSON)
		for i, opts := range [][]collections.Option{nil, {collections.JSONValues()}} {
			m, client := must(collections.NewMap[string, order](net.Node(1), "m", opts...)), must(collections.NewMapClient[string, order](net.Node(2), "m", opts...))
			_, writeErr := m.Put(ctx, "k", someOrder)
			_, deleteErr := client.Delete(ctx, "k")
			_, _, readErr := client.Get(ctx, "k")
			for _, err := range []error{writeErr, deleteErr, readErr, m.Strong(ctx)} {
				wantMismatch(t, err, "`mosaik:\"Owned\"`")
			}
			if got, ok := m.Get("k"); ok {
				t.Errorf("a replica reads %+v", got)
			}
			check(m.Close())

			must(must(collections.NewMapClient[string, kept](net.Node(2), "m", opts...)).Put(ctx, "k", kept{Owned{"a"}, i, 1, "n"}))
			if got, want := stored(), fmt.Sprintf(`{"Delay":%d,"Name":"n","Owned":{"Tenant":"a"},"Paid":1}`, i); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestTypesThatWouldMisread(t *testing.T) {
	type leg struct {
		Tail string `json:"tail_num"`
	}
	wantMismatch(t, described[map[string][]*leg](), "leg.Tail would not read the member \"tail_num\"; add the tag `mosaik:\"tail_num\"`, or `mosaik:\"Tail\"`")
	wantMismatch(t, described[struct {
		Kind string `json:"@type"`
	}](), "no mosaik tag can have that name")
	wantMismatch(t, described[struct{ Extra json.RawMessage }](), "value.Extra would read text as Base64")
	check(described[struct {
		At   time.Time
		Peer netip.Addr `json:"peer,omitempty"`
	}]())
}

// Two programs can create a collection at the same time, of which only one imports a typed export.
func TestLateMarkHasNoEffect(t *testing.T) {
	s := &replica.Schema{Types: []string{jsonvalue.Type, string(replica.StandardJSONOps(replica.RowType{}, 0)[0].Value)}}
	if s.StandardJSON() || !coding.HasJSONValues(s) || !slices.Equal(s.ValueTypes(), []string{jsonvalue.Type}) {
		t.Errorf("the values have the types %v", s.ValueTypes())
	}
}

// The replicas check the declaration with this comparison.
func TestMarkIsCompatible(t *testing.T) {
	row := replica.RowType{Value: jsonvalue.Type}
	markFormat, mark := replica.SplitType(string(replica.StandardJSONOps(row, 0)[0].Value))
	must(codec.Compare(mark, jsonvalue.Description))
	must(codec.Compare(jsonvalue.Description, mark))
	if markFormat != jsonvalue.Codec || mark == jsonvalue.Description {
		t.Errorf("the mark is %s %s", markFormat, mark)
	}
}

// BenchmarkConversion compares the standard conversion with the conversion through a type description.
func BenchmarkConversion(b *testing.B) {
	type plain struct {
		SKU   string
		Count int
		Price float64
		Tags  []string
	}
	type tagged struct {
		SKU   string   `mosaik:"sku"`
		Count int      `mosaik:"count"`
		Price float64  `mosaik:"price"`
		Tags  []string `mosaik:"tags"`
	}
	small := plain{"A-1234", 3, 19.99, []string{"new", "sale"}}
	benchmarkConversion(b, "small", small)
	benchmarkConversion(b, "small with mosaik tags", tagged(small))
	benchmarkConversion(b, "large", slices.Repeat([]plain{small}, 1000))
	benchmarkConversion(b, "large with mosaik tags", slices.Repeat([]tagged{tagged(small)}, 1000))
}

func benchmarkConversion[V any](b *testing.B, name string, value V) {
	mark := string(replica.StandardJSONOps(replica.RowType{}, 0)[0].Value)
	for _, declared := range [][]string{{jsonvalue.Type}, {mark, jsonvalue.Type}} {
		types := must(coding.TypesOf(coding.PairOf[string, V, collections.JSON]{}, nil))
		s := &replica.Schema{Key: types.Row().Key, Types: declared}
		types.AdoptSchema(s)
		text := must(types.EncodeValue(&value))
		b.Run(fmt.Sprintf("%s/write/standard=%v", name, s.StandardJSON()), func(b *testing.B) {
			for b.Loop() {
				must(types.EncodeValue(&value))
			}
		})
		b.Run(fmt.Sprintf("%s/read/standard=%v", name, s.StandardJSON()), func(b *testing.B) {
			for b.Loop() {
				check(types.DecodeValue(jsonvalue.Type, text, new(V)))
			}
		})
	}
}
