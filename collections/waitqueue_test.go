package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// counterOpener opens a collection and returns a function that increments a counter in it with a read-modify-write.
type counterOpener func(t *testing.T, net *mosaik.Network) (handle, func(context.Context) error)

var counters = map[string]counterOpener{
	"Map.Update": func(t *testing.T, net *mosaik.Network) (handle, func(context.Context) error) {
		m := intMap(t, net, "m")
		return m, func(ctx context.Context) error {
			_, err := m.Update(ctx, 1, func(n int, _ bool) (int, bool) { return n + 1, true })
			return err
		}
	},
	"Map.Tx": func(t *testing.T, net *mosaik.Network) (handle, func(context.Context) error) {
		m := intMap(t, net, "m")
		return m, func(ctx context.Context) error {
			_, err := m.Tx(ctx, func(tx *collections.Tx[int, int]) error {
				n, _ := tx.Get(1)
				tx.Put(1, n+1)
				return nil
			})
			return err
		}
	},
	"Vec.Tx": func(t *testing.T, net *mosaik.Network) (handle, func(context.Context) error) {
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net, "v"))
		return v, func(ctx context.Context) error {
			_, err := v.Tx(ctx, func(ctx context.Context, tx *collections.Vec[int]) error {
				_, err := tx.PushBack(ctx, tx.Len())
				return err
			})
			return err
		}
	},
}

// Conflicting writers do not starve, however far their node is from the leader.
func TestWritersTakeTurns(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, open := range counters {
		for _, callers := range []int{1, 20} {
			t.Run(fmt.Sprint(name, " ", callers), func(t *testing.T) {
				t.Parallel()
				withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
					net.SetLinks(testnet.Link{Delay: 500 * time.Microsecond})
					net.SetLink(2, 0, testnet.Link{Delay: 5 * time.Millisecond})
					net.SetLink(2, 1, testnet.Link{Delay: 5 * time.Millisecond})
					var mu sync.Mutex
					var wg sync.WaitGroup
					done, worst := make([]int, 3), time.Duration(0)
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					var counts []func(context.Context) error
					for i := range 3 {
						_, count := open(t, net.Node(i))
						counts = append(counts, count)
					}
					for i, count := range counts {
						for range callers {
							wg.Go(func() {
								for ctx.Err() == nil {
									start := time.Now()
									if err := count(t.Context()); err != nil {
										t.Error(err)
										return
									}
									mu.Lock()
									done[i]++
									worst = max(worst, time.Since(start))
									mu.Unlock()
								}
							})
						}
					}
					time.Sleep(time.Second)
					cancel()
					wg.Wait()
					if 10*slices.Min(done) < slices.Max(done) || worst > time.Second {
						t.Errorf("%d callers on each node: increments per node %v, maximum latency %v", callers, done, worst)
					}
				})
			})
		}
	}
}

// A waiting caller that crashes or gives up delays the other callers by about a second at most.
func TestDeadWaiterDelaysUpdatesBriefly(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for _, crash := range []bool{false, true} {
		t.Run(map[bool]string{true: "crash", false: "gives up"}[crash], func(t *testing.T) {
			t.Parallel()
			withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
				_, a := counters["Map.Update"](t, net.Node(0))
				_, b := counters["Map.Update"](t, net.Node(1))
				_, c := counters["Map.Update"](t, net.Node(2))
				net.SetLink(2, 0, testnet.Link{Delay: 20 * time.Millisecond})
				net.SetLink(2, 1, testnet.Link{Delay: 20 * time.Millisecond})
				var wg sync.WaitGroup
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				for _, count := range []func(context.Context) error{a, b} {
					wg.Go(func() {
						for ctx.Err() == nil {
							start := time.Now()
							if err := count(t.Context()); err != nil {
								t.Error(err)
							}
							if took := time.Since(start); took > 1500*time.Millisecond || !crash && took > 300*time.Millisecond {
								t.Errorf("an update took %v", took)
							}
						}
					})
				}
				for ctx.Err() == nil && !t.Failed() {
					// shorter than the wait in the queue
					soon, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
					err := c(soon)
					cancel()
					if err != nil && !errors.Is(err, collections.ErrNotApplied) && !errors.Is(err, collections.ErrOutcomeUnknown) {
						t.Error(err)
					}
					if crash && err != nil {
						net.Kill(2)
						break
					}
				}
				wg.Wait()
			})
		})
	}
}

// A panic in the function of an Update affects only its own caller.
func TestUpdatePanics(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		m, other := intMap(t, net.Node(0), "m"), intMap(t, net.Node(1), "m")
		var wg sync.WaitGroup
		for i := range 60 {
			wg.Go(func() {
				defer func() {
					if v := recover(); v != nil && v != "mine" {
						panic(v)
					}
				}()
				h := []*collections.Map[int, int]{m, other}[i%2]
				if _, err := h.Update(t.Context(), 1, func(n int, _ bool) (int, bool) {
					if i%3 == 0 {
						panic("mine")
					}
					return n + 1, true
				}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if err := m.Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n, _ := m.Get(1); n != 40 {
			t.Errorf("%d of 40 updates were applied", n)
		}
	})
}

// Concurrent updates of one row are all applied, even if their values do not fit into one command.
func TestLargeConcurrentUpdates(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		var wg sync.WaitGroup
		var ms []*collections.Map[int, string]
		for i := range 2 {
			m := mustOpen[*collections.Map[int, string]](t)(collections.NewMap[int, string](net.Node(i), "m"))
			ms = append(ms, m)
		}
		for i := range 20 {
			wg.Go(func() {
				if _, err := ms[i%2].Update(t.Context(), 1, func(b string, _ bool) (string, bool) {
					return b + strings.Repeat("x", 20<<10), true
				}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if err := ms[0].Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		if b, _ := ms[0].Get(1); len(b) != 400<<10 {
			t.Errorf("%d bytes", len(b))
		}
	})
}

// Concurrent updates are all applied while a member does not support turns.
func TestTurnsWithOlderMember(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		joinAsV2(t, net.Node(2), "map", replica.KindTable, "m")
		m, other := intMap(t, net.Node(0), "m"), intMap(t, net.Node(1), "m")
		var wg sync.WaitGroup
		for i := range 40 {
			wg.Go(func() {
				h := []*collections.Map[int, int]{m, other}[i%2]
				if _, err := h.Update(t.Context(), 1, func(n int, _ bool) (int, bool) { return n + 1, true }); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if err := m.Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n, _ := m.Get(1); n != 40 {
			t.Errorf("%d of 40 updates were applied", n)
		}
	})
}

// Many waiting callers on separate nodes crash. Together they delay the next caller by about a second.
func TestManyDeadWaiters(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	const dead = 12
	withSim(t, 3+dead, func(t *testing.T, net *testnet.Sim) {
		var locks []*collections.Lock
		for i := range 3 + dead {
			opts := []collections.Option{collections.ExpectMembers(3)}
			if i >= 3 {
				opts = append(opts, collections.Observer())
			}
			l, err := collections.NewLock(net.Node(i), "l", opts...)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			locks = append(locks, l)
		}
		for _, l := range locks {
			waitOnline(t, l)
		}
		lease := mustAcquire(t, locks[0])
		for i := range dead {
			go locks[3+i].Acquire(t.Context())
			time.Sleep(50 * time.Millisecond)
		}
		for i := range dead {
			net.Kill(3 + i)
		}
		mustRelease(t, lease)
		start := time.Now()
		mustRelease(t, mustAcquire(t, locks[1]))
		if took := time.Since(start); took > 1500*time.Millisecond {
			t.Errorf("the lock was free after %v", took)
		}
	})
}
