package machine

import (
	"encoding/json"
	"io"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// jsonBook is a price book with JSON snapshots.
type jsonBook struct{ prices map[string]int64 }

func newJSONBook() *jsonBook { return &jsonBook{make(map[string]int64)} }

func (*jsonBook) Signature() id.ID            { return id.Of("pricebook v1") }
func (b *jsonBook) Query(symbol string) int64 { return b.prices[symbol] }
func (b *jsonBook) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&b.prices) }

func (b *jsonBook) Apply(_ groups.ApplyContext, q quote) int64 {
	b.prices[q.Symbol] = q.Cents
	return 0
}

func (b *jsonBook) Snapshot() (groups.View, error) {
	data, err := json.Marshal(b.prices)
	return groups.BytesView(data), err
}

// scenario replaces jsonBook with the page's book in a rolling restart. The first member of the new group reads JSON, and the
// others fetch its state in the new format.
func scenario(t *testing.T) {
	net := testnet.Simulated(t, 3)
	net.DiscoverAll(t.Context())
	key, three := groups.KeyFrom("pricebook"), groups.ExpectMembers(3)
	var members []*groups.Group[quote, string, int64]
	for _, node := range net.Nodes() {
		members = append(members, must(groups.Join(node, key, newJSONBook, three)))
	}
	must(members[0].Execute(t.Context(), quote{Symbol: "BTC", Cents: 100}))
	net.WaitFor("three voters", func() bool { return members[0].Status().Voters == 3 })

	for i := range members {
		net.Close(i)
		members[i] = must(groups.Join(net.Restart(i), key, newBook, three, groups.StartFrom(groups.Predecessor(newJSONBook))))
		net.DiscoverAll(t.Context())
		net.WaitFor("the restarted member is ready", func() bool { return members[i].Status().Ready })
	}
	for i, g := range members {
		if got := must(g.Query(t.Context(), "BTC", groups.Strong)).Value; got != 100 {
			t.Errorf("member %d has the price %d, want 100", i, got)
		}
	}
	must(members[0].Execute(t.Context(), quote{Symbol: "OIL", Cents: 7}))
	if err := members[0].Verify(t.Context()); err != nil {
		t.Error(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
