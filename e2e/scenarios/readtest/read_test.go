package readtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

const (
	limit   = 10 * time.Second
	warning = "local reads may miss existing data"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// warnings counts the log lines that have the warning.
type warnings struct{ atomic.Int32 }

func (w *warnings) Write(line []byte) (int, error) {
	w.Add(int32(bytes.Count(line, []byte(warning))))
	return len(line), nil
}

func simulate(t *testing.T, do func(t *testing.T, net *testnet.Sim, logged *warnings)) {
	synctest.Test(t, func(t *testing.T) {
		logged := new(warnings)
		net := testnet.Simulated(t, 2, testnet.Nodes(mosaik.WithLogger(slog.New(slog.NewTextHandler(logged, nil)))))
		net.DiscoverAll(t.Context())
		do(t, net, logged)
	})
}

type counter struct{ sum int }

func (*counter) Signature() id.ID                          { return id.Of("readtest counter") }
func (c *counter) Apply(_ groups.ApplyContext, n int) bool { c.sum += n; return true }
func (c *counter) Query(want int) bool                     { return c.sum == want }

func joinCounter(n *mosaik.Network, name string) *groups.Group[int, int, bool] {
	return must(groups.Join(n, groups.KeyFrom("a secret for "+name), func() *counter { return new(counter) }))
}

// read is a kind of local read. write stores some data, and finds opens a replica and reports whether its first read has the data.
type read struct {
	write func(ctx context.Context, n *mosaik.Network, name string)
	finds func(ctx context.Context, n *mosaik.Network, name string) bool
}

func mapRead(finds func(context.Context, *collections.Map[string, int]) bool) read {
	return read{
		func(ctx context.Context, n *mosaik.Network, name string) {
			must(must(collections.NewMap[string, int](n, name)).Put(ctx, "eve", 1))
		},
		func(ctx context.Context, n *mosaik.Network, name string) bool {
			return finds(ctx, must(collections.NewMap[string, int](n, name)))
		},
	}
}

func logRead(finds func(context.Context, *collections.Log[int]) bool) read {
	return read{
		func(ctx context.Context, n *mosaik.Network, name string) {
			must(must(collections.NewLog[int](n, name)).Append(ctx, 1))
		},
		func(ctx context.Context, n *mosaik.Network, name string) bool {
			return finds(ctx, must(collections.NewLog[int](n, name)))
		},
	}
}

var reads = map[string]read{
	"has": mapRead(func(_ context.Context, m *collections.Map[string, int]) bool { return m.Has("eve") }),
	"len": mapRead(func(_ context.Context, m *collections.Map[string, int]) bool { return m.Len() == 1 }),
	"all": mapRead(func(_ context.Context, m *collections.Map[string, int]) bool { return len(maps.Collect(m.All())) == 1 }),
	"export": mapRead(func(ctx context.Context, m *collections.Map[string, int]) bool {
		var out strings.Builder
		return m.Export(ctx, &out) == nil && strings.Contains(out.String(), "eve")
	}),
	"tx": mapRead(func(ctx context.Context, m *collections.Map[string, int]) (found bool) {
		must(m.Tx(ctx, func(tx *collections.Tx[string, int]) error { found = tx.Has("eve"); return nil }))
		return found
	}),
	"log len": logRead(func(_ context.Context, l *collections.Log[int]) bool { return l.Len() == 1 }),
	"log items": logRead(func(ctx context.Context, l *collections.Log[int]) bool {
		for _, err := range l.Read(collections.WithStaleReads(ctx), collections.Oldest(), collections.Next()) {
			return err == nil
		}
		return false
	}),
	"reader": {
		func(ctx context.Context, n *mosaik.Network, name string) {
			must(must(collections.NewCell[int](n, name)).Store(ctx, 1))
		},
		func(_ context.Context, n *mosaik.Network, name string) bool {
			_, ok := must(collections.NewCellReader[int](n, name)).Load()
			return ok
		},
	},
	"holder": {
		func(ctx context.Context, n *mosaik.Network, name string) {
			must(must(collections.NewLock(n, name)).Acquire(ctx))
		},
		func(_ context.Context, n *mosaik.Network, name string) bool {
			_, held := must(collections.NewLock(n, name)).Holder()
			return held
		},
	},
	"weak query": {
		func(ctx context.Context, n *mosaik.Network, name string) { must(joinCounter(n, name).Execute(ctx, 7)) },
		func(ctx context.Context, n *mosaik.Network, name string) bool {
			return must(joinCounter(n, name).Query(ctx, 7, groups.Weak)).Value
		},
	},
}

// The first read of a replica finds what was written before it was opened, whatever the link and the time in between.
func TestFirstReadFindsData(t *testing.T) {
	for seed := range uint64(tier.Pick(2, 4, 50)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		delay, pause := time.Duration(rng.IntN(100))*time.Millisecond, time.Duration(rng.IntN(2)*rng.IntN(5000))*time.Millisecond
		t.Run(fmt.Sprint(delay, ",", pause), func(t *testing.T) {
			simulate(t, func(t *testing.T, net *testnet.Sim, logged *warnings) {
				net.SetLinks(testnet.Link{Delay: delay})
				for name, r := range reads {
					r.write(t.Context(), net.Node(0), name)
					time.Sleep(pause)
					if !r.finds(t.Context(), net.Node(1), name) {
						t.Errorf("%s misses the data", name)
					}
				}
				if logged.Load() != 0 {
					t.Error("a read has not waited for the data")
				}
			})
		})
	}
}

// At 1 Mbit/s and a round trip of 800 ms, the limit still suffices for a small collection.
func TestFirstReadOnSlowLink(t *testing.T) {
	simulate(t, func(t *testing.T, net *testnet.Sim, logged *warnings) {
		net.SetLinks(testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000})
		for name, r := range reads {
			r.write(t.Context(), net.Node(0), name)
			found := false
			if d := took(func() { found = r.finds(t.Context(), net.Node(1), name) }); !found || logged.Load() != 0 {
				t.Errorf("%s: found is %v after %v, with %d warnings", name, found, d, logged.Load())
			}
		}
	})
}

func took(do func()) time.Duration {
	start := time.Now()
	do()
	return time.Since(start)
}

func TestFirstReadWithoutOtherMembers(t *testing.T) {
	simulate(t, func(t *testing.T, net *testnet.Sim, logged *warnings) {
		// Neither reader can start the set, so only discovery ends the wait.
		for _, n := range net.Nodes() {
			set := must(collections.NewSetReader[string](n, "banned"))
			if d := took(func() { set.Has("eve") }); d > 2*time.Second || logged.Load() != 0 {
				t.Errorf("the read took %v, with %d warnings", d, logged.Load())
			}
		}
	})
}

// A seed that has not responded yet may have the data, so the end of the first round of discovery does not end the wait.
func TestFirstReadWaitsForSilentSeed(t *testing.T) {
	simulate(t, func(t *testing.T, net *testnet.Sim, _ *warnings) {
		must(must(collections.NewSet[string](net.Node(0), "banned")).Add(t.Context(), "eve"))
		net.Partition([]int{0, 1})
		late := net.Add(mosaik.WithPeers(net.Node(0).Addr().Addrs[0]))
		time.Sleep(time.Minute)
		set := must(collections.NewSetReader[string](late, "banned"))
		if d := took(func() { set.Has("eve") }); d != limit {
			t.Errorf("the read took %v, want %v", d, limit)
		}
	})
}

// openCutOff opens a replica whose node knows of the other member, but cannot reach it.
func openCutOff(t *testing.T, net *testnet.Sim) *collections.Set[string] {
	must(must(collections.NewSet[string](net.Node(0), "banned")).Add(t.Context(), "eve"))
	time.Sleep(5 * time.Second)
	net.Isolate(1)
	return must(collections.NewSet[string](net.Node(1), "banned"))
}

func TestFirstReadWaitsOnce(t *testing.T) {
	simulate(t, func(t *testing.T, net *testnet.Sim, logged *warnings) {
		set := openCutOff(t, net)
		time.Sleep(time.Second)
		if d := took(func() { set.Status() }); d != 0 || strings.Contains(set.Status().Note, warning) {
			t.Errorf("before a read, the status took %v, and has the note %q", d, set.Status().Note)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := set.Export(ctx, new(bytes.Buffer)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a read with a deadline returned %v", err)
		}
		for _, want := range []time.Duration{limit - time.Second, 0} {
			if d := took(func() { set.Has("eve") }); d != want {
				t.Errorf("the read took %v, want %v", d, want)
			}
		}
		if s := set.Status(); logged.Load() != 1 || !strings.Contains(s.Note, warning) || !strings.Contains(s.Group.Note, warning) {
			t.Errorf("%d warnings, and the notes %q and %q", logged.Load(), s.Note, s.Group.Note)
		}
		net.Heal()
		if err := set.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if s := set.Status(); !set.Has("eve") || strings.Contains(s.Note+s.Group.Note, warning) {
			t.Errorf("the replica is online, with the notes %q and %q", s.Note, s.Group.Note)
		}
	})
}

func TestCloseEndsFirstRead(t *testing.T) {
	simulate(t, func(t *testing.T, net *testnet.Sim, _ *warnings) {
		set := openCutOff(t, net)
		must(collections.NewSet[string](net.Node(1), "banned")) // keeps the replica open
		time.AfterFunc(time.Second, func() { _ = set.Close() })
		for _, want := range []time.Duration{time.Second, 0} {
			if d := took(func() { set.Has("eve"); set.Len() }); d != want {
				t.Errorf("the reads took %v, want %v", d, want)
			}
		}
	})
}
