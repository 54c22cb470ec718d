package groups

import (
	"encoding/json"
	"log/slog"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

type registeredCommand struct{ Amount int }

func init() { codec.Register[registeredCommand]("json", json.Marshal, json.Unmarshal) }

// A merge keeps a command from before its type got a codec, and its function's results are as strict as the history's type.
func TestMergeAcrossRegister(t *testing.T) {
	c, before := codec.Must(codec.For[registeredCommand]()), codec.Must(codec.For[registeredCommand](codec.Unregistered[registeredCommand]()))
	payload, _ := before.Append(portableHeader(before), &registeredCommand{7})
	var got []registeredCommand
	resolve, err := newResolver(func(d Divergence[registeredCommand]) []registeredCommand { got = d.Commands; return got }, c, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	for _, active := range []string{codec.Description(c), codec.Description(codec.Strict(c))} {
		out := resolve([]core.Item{{First: 1, Count: 1, Payload: payload, Types: wire.Types("").Add(active)}})
		if len(got) != 1 || got[0].Amount != 7 || len(out) != 1 {
			t.Fatalf("the function has received %v, and returned %v", got, out)
		}
		header, _ := wire.CutHead(out[0].Payload)
		if written, _ := wire.Types("").TypeOf(header); written != active {
			t.Errorf("the result has the type %s, want %s", written, active)
		}
	}
}

// Members of v0.15 apply a command only if its type arguments have the names of the active type.
func TestPayloadHasNamesOfActiveType(t *testing.T) {
	const own, active = "{A binary(mo.Option[shop.Amount])} !", "{A binary(mo.Option[shop.Cents])} !"
	types := wire.Types("").Add(active)
	w := newPayloadWriter(types, schema{codec: "postcard/1", description: own}, func(active string) (*codec.Comparison, error) {
		return codec.Compare(own, active)
	})
	header, _ := wire.CutHead(w.header)
	if written, _ := types.TypeOf(header); written != active || w.err != nil {
		t.Errorf("the payload has the type %s and the error %v, want %s", written, w.err, active)
	}
}
