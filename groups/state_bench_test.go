package groups_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// blockStore is a state machine with a large state. Each non-zero command adds 1 MiB of data that is derived from the
// command.
type blockStore struct{ blocks [][]byte }

const blockSize = 1 << 20

func newBlockStore() *blockStore { return new(blockStore) }

func (*blockStore) Signature() id.ID { return id.Of("groups test blockStore v1") }

func (s *blockStore) Apply(_ groups.ApplyContext, seed int64) int64 {
	if seed != 0 {
		b := make([]byte, blockSize)
		rng := rand.New(rand.NewPCG(uint64(seed), 0))
		for i := 0; i < len(b); i += 8 {
			binary.LittleEndian.PutUint64(b[i:], rng.Uint64())
		}
		s.blocks = append(s.blocks, b)
	}
	return int64(len(s.blocks))
}

func (s *blockStore) Query(struct{}) int64 { return int64(len(s.blocks)) }

func (s *blockStore) Snapshot() (groups.View, error) { return blockView(slices.Clip(s.blocks)), nil }

func (s *blockStore) Restore(r io.Reader) error {
	for {
		b := make([]byte, blockSize)
		if _, err := io.ReadFull(r, b); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		s.blocks = append(s.blocks, b)
	}
}

type blockView [][]byte

func (v blockView) WriteTo(w io.Writer) (n int64, err error) {
	for _, b := range v {
		k, err := w.Write(b)
		n += int64(k)
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (blockView) Release() {}

func joinBlockStore(t testing.TB, net *mosaik.Network, key groups.Key) *counterGroup {
	t.Helper()
	g, err := groups.Join(net, key, newBlockStore, slowBootstrap, groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 8}))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// startBlockStores starts a group with a state of size MiB, and waits until all logs are compacted.
func startBlockStores(t testing.TB, members, size int) (*testnet.Net, groups.Key) {
	t.Helper()
	net := testnet.Loopback(t, members)
	net.DiscoverAll(t.Context())
	key := groups.RandomKey()
	g := make([]*counterGroup, members)
	for i := range g {
		g[i] = joinBlockStore(t, net.Node(i), key)
	}
	for _, g := range g {
		within(t, bootstrapTimeout(), "online", g.When().Online)
	}
	for i := range size + 20 {
		seed := int64(i) + 1
		if i >= size {
			seed = 0
		}
		must(t, longTimeout, "execute", func(ctx context.Context) (groups.Result[int64], error) { return g[0].Execute(ctx, seed) })
	}
	for _, g := range g {
		deadline := time.Now().Add(longTimeout)
		for st := g.Status(); !st.LogCut || st.Voters != members; st = g.Status() {
			if time.Now().After(deadline) {
				t.Fatalf("the log was not compacted:\n%v", st)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	return net, key
}

// BenchmarkJoinWithState measures how long a member takes to join a group of three with a large state, with all four
// nodes on this host. MB/s covers the whole time from Join until the state is usable, including discovery.
func BenchmarkJoinWithState(b *testing.B) {
	for _, size := range []int{64, 1024} {
		b.Run(fmt.Sprintf("%dMiB", size), func(b *testing.B) {
			if testing.Short() && size > 64 {
				b.Skip("large")
			}
			net, key := startBlockStores(b, 3, size)
			net.Add()
			net.DiscoverAll(b.Context())
			b.SetBytes(int64(size) * blockSize)
			for b.Loop() {
				g := joinBlockStore(b, net.Node(3), key)
				within(b, time.Minute, "online", g.When().Online)
				if n := must(b, time.Second, "query", func(ctx context.Context) (groups.Result[int64], error) {
					return g.Query(ctx, struct{}{}, groups.Weak)
				}); n.Value != int64(size) {
					b.Fatalf("%d blocks", n.Value)
				}
				b.StopTimer()
				g.Close()
				b.StartTimer()
			}
		})
	}
}

// Two members concurrently fetch a snapshot that is too large to be cached.
//
// The test runs on sockets to cover the flow control of the real transport.
func TestJoinWithLargeState(t *testing.T) {
	t.Parallel()
	tier.Need(t, tier.CI, "it transfers tens of MiB")
	const size = 24
	net, key := startBlockStores(t, 3, size)
	net.Add()
	net.Add()
	net.DiscoverAll(t.Context())
	late := []*counterGroup{joinBlockStore(t, net.Node(3), key), joinBlockStore(t, net.Node(4), key)}
	for _, g := range late {
		within(t, time.Minute, "online", g.When().Online)
		if n := must(t, longTimeout, "query", func(ctx context.Context) (groups.Result[int64], error) {
			return g.Query(ctx, struct{}{}, groups.Strong)
		}); n.Value != size {
			t.Errorf("%d blocks", n.Value)
		}
	}
}
