package collections_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/testnet"
)

// Opening fails for an option that the handle would ignore, except for options that other roles of a definition apply.
func TestIgnoredOption(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		node := net.Node(0)
		opened := func(h io.Closer, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { h.Close() })
		}
		quota, keepFor := collections.Quota(1<<20), collections.KeepFor(time.Hour)

		orders, err := collections.NewLog[int](node, "orders", keepFor)
		opened(orders, err)
		for want, err := range map[string]error{
			"KeepFor does not apply to a map":        errorOf(collections.NewMap[int, int](node, "m", keepFor)),
			"Quota does not apply to a log":          errorOf(collections.DefineLog[int]("orders", quota).Client(node)),
			"Quota does not apply to a reader":       errorOf(collections.NewMapReader[int, int](node, "m", quota)),
			"Quota does not apply to a client":       errorOf(collections.NewMapClient[int, int](node, "m", quota)),
			"Bounded does not apply to SetRetention": orders.SetRetention(t.Context(), keepFor, collections.Bounded(1)),
		} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}

		opened(collections.NewMapClient[int, int](node, "m", collections.ExpectMembers(1)))
		shared := collections.DefineMap[int, int]("shared", quota, collections.ExpectMembers(1))
		opened(shared.Writer(node))
		opened(shared.Reader(node))
		opened(shared.Client(node))
		opened(collections.DefineLog[int]("shared", collections.ExpectMembers(1)).Client(node))
		opened(collections.NewMapClient[int, int](node, "gateway", quota, bridge.Collections.Passive().(collections.Option)))
	})
}
