package collections_test

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// During a secret rotation, a node with both secrets shares the collection first with nodes that have the old secret,
// and then with nodes that have the new secret. Afterwards the old secret grants no access.
func TestSecretRotation(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	withNet(t, 4, func(t *testing.T, net *testnet.Net) {
		open := func(i int, secret collections.Option) (*collections.Map[string, int], error) {
			return collections.NewMap[string, int](net.Node(i), "prices", secret)
		}
		before := mustOpen[*collections.Map[string, int]](t)(open(0, collections.WithSecret("old")))
		mustWrite[int](t)(before.Put(t.Context(), "a", 1))
		during := mustOpen[*collections.Map[string, int]](t)(open(1, collections.WithChangingSecret("old\n", "next")))
		mustWrite[int](t)(during.Put(t.Context(), "b", 2))
		before.Close()
		after := mustOpen[*collections.Map[string, int]](t)(open(2, collections.WithChangedSecret("old", "next")))
		if a, _ := after.Get("a"); a != 1 || after.Len() != 2 {
			t.Errorf("with the new secret there are %d entries", after.Len())
		}
		during.Close()
		late, err := open(3, collections.WithSecret("old"))
		if err != nil {
			t.Fatal(err)
		}
		defer late.Close()
		time.Sleep(time.Minute)
		if late.Len() != 0 {
			t.Error("the old secret still opens the collection")
		}
		if _, err := open(3, collections.WithChangedSecret("old", " ")); err == nil {
			t.Error("an empty secret was accepted")
		}
	})
}
