package collections_test

import (
	"io"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/testnet"
)

// A handle warns once about each option that it ignores, except for options that other roles of a definition apply.
func TestIgnoredOptionsAreLogged(t *testing.T) {
	t.Parallel()
	withNet(t, 0, func(t *testing.T, net *testnet.Net) {
		var log syncBuffer
		node := net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		opened := func(h io.Closer, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { h.Close() })
		}
		quota, keepFor := collections.Quota(1<<20), collections.KeepFor(time.Hour)

		orders, err := collections.NewLog[int](node, "orders", quota, quota, keepFor)
		opened(orders, err)
		if err := orders.SetRetention(t.Context(), keepFor, collections.Bounded(1)); err != nil {
			t.Fatal(err)
		}
		opened(collections.NewMapReader[int, int](node, "m", quota))
		opened(collections.NewMapClient[int, int](node, "m", quota))
		opened(collections.DefineMap[int, int]("m", keepFor).Client(node))

		shared := collections.DefineMap[int, int]("shared", quota, collections.ExpectMembers(1))
		opened(shared.Writer(node))
		opened(shared.Reader(node))
		opened(shared.Client(node))
		opened(collections.DefineLog[int]("shared", collections.ExpectMembers(1)).Client(node))
		opened(collections.NewMapClient[int, int](node, "gateway", quota, clientopt.Passive[collections.Option]()))

		got := regexp.MustCompile(`\w+ does not apply to (a )?\w+`).FindAllString(log.String(), -1)
		want := []string{
			"Quota does not apply to a log",
			"Bounded does not apply to SetRetention",
			"Quota does not apply to a reader",
			"Quota does not apply to a client",
			"KeepFor does not apply to a map",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the warnings %q, want %q", got, want)
		}
	})
}
