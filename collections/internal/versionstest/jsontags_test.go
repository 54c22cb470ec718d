package versionstest

import (
	"encoding/json"
	"testing"
	"time"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/mosaik-go/mosaik/collections"
)

// stamp has binary methods, so its fields are no members.
type stamp struct {
	UnixTime int `json:"unix_time"`
}

func (stamp) MarshalBinary() ([]byte, error) { return nil, nil }
func (*stamp) UnmarshalBinary([]byte) error  { return nil }

type (
	flight struct {
		DepDelay int    `json:"dep_delay,omitempty"`
		Kind     string `json:"@type"`
		Legs     map[string][]*leg

		// These fields cause no warning.
		Carrier  string `json:"carrier"`
		ArrDelay int    `json:"arr_delay" mosaik:"arr_delay"`
		AirTime  int    `json:"air_time" mosaik:"AirTime"`
		Gate     string `json:",omitempty"`
		Secret   string `json:"-"`
		Cache    struct {
			HitCount int `json:"hit_count"`
		} `mosaik:"-"`
		At      time.Time
		Stamp   *stamp
		Message *descriptorpb.FieldDescriptorProto
	}
	leg struct {
		TailNumber string `json:"tail_num"`
		Next       *leg
	}
)

func TestJSONTagWarning(t *testing.T) {
	const message = "json tags have no effect"
	expectWarnings := func(l *lab, nodes int) {
		l.t.Helper()
		for field, fix := range map[string]string{
			"flight.DepDelay": "add the tag `mosaik:\\\"dep_delay\\\"`",
			"leg.TailNumber":  "add the tag `mosaik:\\\"tail_num\\\"`",
			"flight.Kind":     "no mosaik tag can have this name",
		} {
			if n := l.warnings(message, "collection=m", "field="+field, fix); n != nodes {
				l.t.Errorf("got %d warnings about %s, want %d", n, field, nodes)
			}
		}
		if n := l.warnings(message); n != 3*nodes {
			l.t.Errorf("got %d warnings, want %d:\n%s", n, 3*nodes, &l.log)
		}
	}
	simulate(t, "JSON values", func(t *testing.T, l *lab) {
		script := release[any](l, 0)
		must(script.Put(l.ctx, "k", json.RawMessage(`{"carrier":"UA","dep_delay":7,"arr_delay":9}`)))
		expect(l, release[flight](l, 1), flight{Carrier: "UA", ArrDelay: 9})
		release[flight](l, 1)
		expectWarnings(l, 1)
		for range 2 {
			client := must(collections.NewMapClient[string, flight](l.Node(2), "m"))
			must(client.Put(l.ctx, "k", flight{DepDelay: 3}))
			check(client.Close())
			expectWarnings(l, 2)
		}
		check(script.Strong(l.ctx))
		if stored, _ := script.Get("k"); stored.(map[string]any)["DepDelay"] != json.Number("3") {
			t.Errorf("the member has not kept its name: %v", stored)
		}
	})
	simulate(t, "binary values", func(_ *testing.T, l *lab) {
		must(release[flight](l, 0).Put(l.ctx, "k", flight{DepDelay: 3}))
		expectWarnings(l, 0)
	})
}
