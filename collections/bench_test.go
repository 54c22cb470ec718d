package collections_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/testnet"
)

// BenchmarkMapGet reads random keys from a Map and, for comparison, from a Go map behind a lock. Each key depends on
// the previous value, so that the processor cannot overlap the reads.
func BenchmarkMapGet(b *testing.B) {
	for _, n := range []int{1_000, 1_000_000} {
		entries := func(yield func(int, int) bool) {
			for i := range n {
				if !yield(i, i) {
					return
				}
			}
		}
		read := func(b *testing.B, get func(int) (int, bool)) {
			r := rand.New(rand.NewPCG(1, 2))
			b.ReportAllocs()
			for zero := 0; b.Loop(); {
				key := r.IntN(n) + zero
				value, ok := get(key)
				if !ok {
					b.Fatal("an entry is missing")
				}
				zero = value - key
			}
		}
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			net := testnet.Loopback(b, 1)
			m, err := collections.NewMap[int, int](net.Node(0), "m")
			if err != nil {
				b.Fatal(err)
			}
			defer m.Close()
			if _, err := m.PutAll(b.Context(), entries); err != nil {
				b.Fatal(err)
			}
			for end := time.Now().Add(2 * time.Second); time.Now().Before(end); { // repeated reads build the index
				m.Get(1)
			}
			read(b, m.Get)
		})
		b.Run(fmt.Sprint(n, "/go"), func(b *testing.B) {
			var mu sync.RWMutex
			m := maps.Collect(entries)
			read(b, func(key int) (int, bool) {
				mu.RLock()
				defer mu.RUnlock()
				value, ok := m[key]
				return value, ok
			})
		})
	}
}

// BenchmarkShareValues reads one key of a Map, with and without ShareValues.
func BenchmarkShareValues(b *testing.B) {
	benchmarkSharing(b, "string", "k", string(make([]byte, 64)))
	benchmarkSharing(b, "64B", "k", make([]byte, 64))
	benchmarkSharing(b, "4KiB", "k", make([]byte, 4096))
	benchmarkSharing(b, "struct", exportedKey{}, amountOf(100))
}

func benchmarkSharing[K comparable, V any](b *testing.B, name string, key K, value V) {
	run := func(mode string, opts ...collections.Option) {
		b.Run(name+"/"+mode, func(b *testing.B) {
			m := must(collections.NewMap[K, V](testnet.Loopback(b, 1).Node(0), "m", append(opts, collections.ExpectMembers(1))...))
			must(m.Put(b.Context(), key, value))
			b.ReportAllocs()
			for b.Loop() { // the first read builds the index
				if _, ok := m.Get(key); !ok {
					b.Fatal("the entry is missing")
				}
			}
		})
	}
	run("owned")
	run("shared", collections.ShareValues())
}

// BenchmarkMapPut writes 40-byte values from one of three members and, for comparison, executes plain group commands of
// the same size. It also reports the CPU time of all members.
func BenchmarkMapPut(b *testing.B) {
	for _, writers := range []int{1, 16, 256} {
		b.Run(fmt.Sprint(writers), func(b *testing.B) {
			var m *collections.Map[int, string]
			for _, node := range threeNodes(b) {
				h, err := collections.NewMap[int, string](node, "m")
				if err != nil {
					b.Fatal(err)
				}
				defer h.Close()
				if err := h.When().Online(b.Context()); err != nil {
					b.Fatal(err)
				}
				m = cmp.Or(m, h)
			}
			value := fmt.Sprintf("%040d", 0)
			var next atomic.Uint64
			runWriters(b, writers, func() error {
				_, err := m.Put(b.Context(), int(next.Add(1)%10_000), value)
				return err
			})
		})
		b.Run(fmt.Sprint(writers, "/plain"), func(b *testing.B) {
			var g *groups.Group[[60]byte, struct{}, int]
			for _, node := range threeNodes(b) {
				h, err := groups.Join(node, groups.KeyFrom("plain"), func() *commandCounter { return new(commandCounter) })
				if err != nil {
					b.Fatal(err)
				}
				defer h.Close()
				if err := h.When().Online(b.Context()); err != nil {
					b.Fatal(err)
				}
				g = cmp.Or(g, h)
			}
			runWriters(b, writers, func() error {
				_, err := g.Execute(b.Context(), [60]byte{})
				return err
			})
		})
	}
}

func threeNodes(b *testing.B) []*mosaik.Network {
	net := testnet.Loopback(b, 3)
	net.DiscoverAll(b.Context())
	return net.Nodes()
}

// runWriters calls do from concurrent writers.
func runWriters(b *testing.B, writers int, do func() error) {
	b.SetParallelism((writers + 1) / 2)
	b.ReportAllocs()
	b.ResetTimer()
	start := proctest.CPUTime(b)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := do(); err != nil {
				b.Error(err)
				return
			}
		}
	})
	b.ReportMetric(float64(proctest.CPUTime(b)-start)/float64(b.N), "cpu-ns/op")
}

// commandCounter is a state machine that counts its commands.
type commandCounter int

func (*commandCounter) Signature() id.ID { return id.Of("calls") }

func (c *commandCounter) Apply(groups.ApplyContext, [60]byte) int {
	*c++
	return int(*c)
}

func (c *commandCounter) Query(struct{}) int { return int(*c) }

// BenchmarkMapUpdate increments a counter from a single writer on the leader of three members.
func BenchmarkMapUpdate(b *testing.B) {
	for name, count := range map[string]func(*collections.Map[int, int], context.Context) error{
		"Update": func(m *collections.Map[int, int], ctx context.Context) error {
			_, err := m.Update(ctx, 1, func(n int, _ bool) (int, bool) { return n + 1, true })
			return err
		},
		"Tx": func(m *collections.Map[int, int], ctx context.Context) error {
			_, err := m.Tx(ctx, func(tx *collections.Tx[int, int]) error {
				n, _ := tx.Get(1)
				tx.Put(1, n+1)
				return nil
			})
			return err
		},
	} {
		b.Run(name, func(b *testing.B) {
			net := testnet.Loopback(b, 3)
			net.DiscoverAll(b.Context())
			var m *collections.Map[int, int]
			for _, node := range net.Nodes() {
				h, err := collections.NewMap[int, int](node, "m")
				if err != nil {
					b.Fatal(err)
				}
				defer h.Close()
				if err := h.When().Online(b.Context()); err != nil {
					b.Fatal(err)
				}
				if h.Status().Group.Role == groups.Leader {
					m = h
				}
			}
			b.ReportAllocs()
			for b.Loop() {
				if err := count(m, b.Context()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkClientPut compares the puts of 64 callers on a follower with those on a client.
func BenchmarkClientPut(b *testing.B) {
	value := string(make([]byte, 55)) // 56 bytes with its length
	for _, name := range []string{"follower", "client"} {
		b.Run(name, func(b *testing.B) {
			ctx, net := b.Context(), testnet.Loopback(b, 4)
			net.DiscoverAll(ctx)
			def := collections.DefineMap[int, string]("m", collections.ExpectMembers(3))
			var members []*collections.Map[int, string]
			for _, node := range net.Nodes()[:3] {
				members = append(members, must(def.Writer(node)))
			}
			for _, m := range members {
				must(m.Put(ctx, 0, value))
			}
			leader := members[0].Status().Group.Leader
			put := members[(net.IndexOf(leader)+1)%3].Put
			if name == "client" {
				c := must(def.Client(net.Node(3)))
				must(c.Put(ctx, 0, value))
				put = c.Put
				b.Log("the client uses the leader:", c.Connection().Member == leader)
			}
			var next atomic.Int64
			runWriters(b, 64, func() error {
				_, err := put(ctx, int(next.Add(1)%10_000), value)
				return err
			})
		})
	}
}
