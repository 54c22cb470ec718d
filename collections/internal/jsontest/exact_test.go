package jsontest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// A write of a JSON value is exact or fails, with the value type any and with a field of that type.
func TestLossInAny(t *testing.T) {
	simulate(t, "map", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		type row struct{ Field any }
		untyped := must(collections.NewMap[string, any](net.Node(0), "any"))
		typed := must(collections.NewMap[string, row](net.Node(0), "typed", collections.JSONValues()))
		for name, v := range map[string]any{"invalid UTF-8": "caf\xe9", "an error": errors.New("out of stock"), "a hidden field": struct{ A, b int }{1, 2}} {
			_, valueErr := untyped.Put(ctx, name, v)
			_, fieldErr := typed.Put(ctx, name, row{v})
			for _, err := range []error{valueErr, fieldErr} {
				if !errors.Is(err, codec.ErrValue) || !errors.Is(err, collections.ErrNotApplied) {
					t.Errorf("%s: got %v as a value, and %v in a field", name, valueErr, fieldErr)
				}
			}
		}
	})
}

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

// encoding/json does not use MarshalJSON for the keys of a map, but v0.15 has.
func TestJSONMethodsOfMapKeys(t *testing.T) {
	type shifts struct{ Hours map[weekday]int }
	for name, text := range map[string]string{
		"standard names": `{"Hours":{"1":8,"2":7,"3":6},"Note":"Monday"}`,
		"names of v0.15": `{"Hours":{"Monday":8,"Tuesday":7,"Wednesday":6},"Note":"Monday"}`,
		"both names":     `{"Hours":{"1":5,"2":7,"Monday":8,"Wednesday":6},"Note":"Monday"}`,
	} {
		simulate(t, name, func(t *testing.T, ctx context.Context, net *testnet.Sim) {
			stored := script(ctx, net, text)
			m := must(collections.NewMap[string, shifts](net.Node(1), "m", collections.JSONValues()))
			check(m.Strong(ctx))
			if got, _ := m.Get("k"); !maps.Equal(got.Hours, map[weekday]int{1: 8, 2: 7, 3: 6}) {
				t.Errorf("read %v", got)
			}
			must(m.Update(ctx, "k", func(s shifts, _ bool) (shifts, bool) {
				s.Hours[1]++
				delete(s.Hours, 2)
				return s, true
			}))
			if got := stored(); got != `{"Hours":{"1":9,"3":6},"Note":"Monday"}` {
				t.Errorf("Update has stored %s", got)
			}
			must(m.Put(ctx, "k", shifts{map[weekday]int{1: 8}}))
			if got := stored(); got != `{"Hours":{"1":8}}` {
				t.Errorf("Put has stored %s", got)
			}
		})
	}
}

func TestWritesBesideEqualElements(t *testing.T) {
	type (
		line  struct{ SKU string }
		order struct{ Lines []line }
	)
	simulate(t, "map", func(t *testing.T, ctx context.Context, net *testnet.Sim) {
		stored := script(ctx, net, `{"Lines":[{"N":1,"SKU":"a"},{"N":2,"SKU":"b"},{"N":3,"SKU":"a"}]}`)
		m := must(collections.NewMap[string, order](net.Node(1), "m", collections.JSONValues()))
		check(m.Strong(ctx))
		for _, lines := range [][]line{{{"a"}, {"a"}}, {{"c"}, {"a"}, {"a"}}} {
			must(m.Update(ctx, "k", func(order, bool) (order, bool) { return order{lines}, true }))
		}
		if got := stored(); got != `{"Lines":[{"SKU":"c"},{"N":1,"SKU":"a"},{"N":3,"SKU":"a"}]}` {
			t.Errorf("got %s", got)
		}
	})
}
