package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// An import that needs a temporary file is checked completely before the first write, keeps its order, and can be idempotent.
func TestImportOfALargeInput(t *testing.T) {
	tier.Need(t, tier.CI, "it imports several MiB")
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		v := mustOpen[*collections.Vec[string]](t)(collections.NewVec[string](net.Node(0), "v"))
		var input, export strings.Builder
		for i := range 15 {
			fmt.Fprintf(&input, "{\"value\":\"%0100000d\"}\n", i)
		}
		for _, last := range []string{`{"value":1}`, `{"value":"` + strings.Repeat("x", groups.MaxCallBytes) + `"}`} {
			if _, err := v.Import(t.Context(), strings.NewReader(input.String()+last)); !errors.Is(err, collections.ErrNotApplied) || v.Len() != 0 {
				t.Fatalf("an invalid input returned %v and added %d elements", err, v.Len())
			}
		}
		keyed := collections.WithIdempotencyKey(t.Context(), "import")
		for _, ctx := range []context.Context{t.Context(), keyed, keyed} {
			mustWrite[int](t)(v.Import(ctx, strings.NewReader(input.String())))
		}
		if err := v.Export(t.Context(), &export); err != nil || strings.Count(export.String(), input.String()) != 2 {
			t.Errorf("the %d elements are not two copies of the input: %v", v.Len(), err)
		}
	})
}

// With the smallest buffers, a burst of the largest writes from all members and a client succeeds. The replicas do not keep
// the values that the client has replaced.
func TestLargeWritesWithSmallBuffers(t *testing.T) {
	tier.Need(t, tier.CI, "it replicates 152 MiB")
	t.Parallel()
	withNet(t, 4, func(t *testing.T, net *testnet.Net) {
		value := strings.Repeat("x", groups.MaxCallBytes-256)
		var writes sync.WaitGroup
		check := func(_ any, err error) {
			if err != nil {
				t.Error(err)
			}
		}
		var member *collections.Map[int, string]
		for i := range 3 {
			node.Of(net.Node(i)).MemoryLimit.Bytes = 32 << 20 // without a budget, which would measure the other tests
			m, err := collections.NewMap[int, string](net.Node(i), "m", collections.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
			member = m
			for range 6 {
				writes.Go(func() { check(m.Put(t.Context(), 0, value)) })
			}
		}
		c, err := collections.NewMapClient[int, string](net.Node(3), "m")
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			writes.Go(func() { check(c.Put(t.Context(), 0, value)) })
		}
		writes.Wait()
		time.Sleep(time.Second) // virtual time, in which the client clears its slots
		var backup bytes.Buffer
		if _, err := member.Backup(t.Context(), &backup); err != nil || backup.Len() > 4*len(value) {
			t.Errorf("the backup has %d bytes, want at most four values: %v", backup.Len(), err)
		}
	})
}
