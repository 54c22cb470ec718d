package collections_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// duplicateWorld is one node with a log of two items and a map. It records the node's log output.
type duplicateWorld struct {
	*testing.T
	net  *testnet.Sim
	node *mosaik.Network
	in   *collections.Log[int]
	sums *collections.Map[string, int]

	mu     sync.Mutex
	output strings.Builder
}

func withDuplicateWorld(t *testing.T, f func(*duplicateWorld)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &duplicateWorld{T: t, net: testnet.Simulated(t, 1)}
		w.node = w.net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(w, nil))))
		w.in, w.sums = w.openLog("in"), must(collections.NewMap[string, int](w.node, "sums"))
		f(w)
	})
}

func (w *duplicateWorld) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.output.Write(p)
}

func (w *duplicateWorld) wantLogged(text string, want int) {
	w.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := strings.Count(w.output.String(), text); got != want {
		w.Errorf("%q was logged %d times, want %d", text, got, want)
	}
}

func (w *duplicateWorld) openLog(name string) *collections.Log[int] {
	l := must(collections.NewLog[int](w.node, name))
	must(l.Append(w.Context(), 1, 2))
	return l
}

// work runs a worker group from the oldest item on, and returns its lag.
func (w *duplicateWorld) work(group string, handle func(context.Context, *collections.LogJob[int]) error) uint64 {
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
	defer cancel()
	defer w.in.Workers(group).Delete(w.Context())
	must(0, w.in.Workers(group).RunPool(ctx, collections.Pool{Workers: 1}, handle))
	return must(w.in.Info(w.Context())).Workers[0].Lag
}

// stage runs a cursor from the oldest item on. Its handler writes with each source, and ignores errors.
func (w *duplicateWorld) stage(c *collections.Cursor[int], sources ...string) error {
	ctx, cancel := context.WithTimeout(w.Context(), 30*time.Second)
	defer cancel()
	must(0, c.Seek(ctx, collections.Oldest()))
	return c.Run(ctx, func(ctx context.Context, batch []collections.Item[int]) error {
		for _, source := range sources {
			w.sums.Add(collections.WithBatch(ctx, source, batch), "sum", len(batch))
		}
		return nil
	})
}

func errorOfWrite[T any](_ T, err error) error { return err }

func TestExactlyOnceRejectsDifferentWrite(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		client := must(collections.NewMapClient[string, int](w.node, "sums"))
		q, out := must(jobs.Open[string](w.node, "mails")), must(collections.NewLog[string](w.node, "out"))
		must(q.Enqueue(w.Context(), ""))
		for name, write := range map[string]func(context.Context, string) error{
			"add":     func(ctx context.Context, s string) error { return errorOfWrite(w.sums.Add(ctx, s, 1)) },
			"client":  func(ctx context.Context, s string) error { return errorOfWrite(client.Add(ctx, s, 1)) },
			"enqueue": func(ctx context.Context, s string) error { return errorOfWrite(q.Enqueue(ctx, s)) },
			"append":  func(ctx context.Context, s string) error { return errorOfWrite(out.Append(ctx, s)) },
			"put all": func(ctx context.Context, s string) error {
				return errorOfWrite(client.PutAll(ctx, maps.All(map[string]int{s: 1, "x": 2, "y": 3})))
			},
		} {
			lag := w.work(name, func(ctx context.Context, j *collections.LogJob[int]) error {
				ctx = j.ExactlyOnce(ctx, "step")
				if err := errors.Join(write(ctx, "ann"), write(ctx, "ann")); err != nil {
					w.Errorf("%s: an equal repetition returned %v", name, err)
				}
				if j.Item().Value == 1 && !errors.Is(write(ctx, "bob"), collections.ErrStepReused) {
					w.Errorf("%s: a different write was not rejected", name)
				}
				return nil
			})
			if lag != 1 {
				w.Errorf("%s: the lag is %d, want 1", name, lag)
			}
		}
		w.wantLogged("step twice", 5)
	})
}

func TestExactlyOnceWarnsAboutOutcomes(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		out := w.openLog("out")
		run := func(zeroOutcomes, otherBranches int) {
			lag := w.work("pay", func(ctx context.Context, j *collections.LogJob[int]) error {
				ctx = j.ExactlyOnce(ctx, "pay")
				_, err := w.sums.CompareAndSwap(ctx, "open", 1, 1)
				for next, ok := uint64(1), false; !ok && err == nil; next++ {
					_, ok, err = out.AppendIf(ctx, next, int(next))
				}
				if err != nil {
					w.Error(err)
				}
				return collections.Snooze(time.Hour) // the condition of a completed item is not evaluated again
			})
			if lag != 2 {
				w.Errorf("the lag is %d", lag)
			}
			w.wantLogged("zero outcome", zeroOutcomes)
			w.wantLogged("branches on the condition", otherBranches)
		}
		run(0, 0)
		run(1, 0)
		must(w.sums.Put(w.Context(), "open", 1))
		run(1, 1)
	})
}

func TestSourceRejectsSecondLog(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		must(0, w.stage(w.openLog("busy").Cursor("c"), "s"))
		if err := w.stage(w.in.Cursor("c"), "s"); !errors.Is(err, collections.ErrNotApplied) {
			w.Errorf("Run returned %v", err)
		}
		// The source may move to another log, even if this node's readers do not make its first write.
		must(w.sums.DeleteSource(w.Context(), "s"))
		must(w.sums.Add(collections.WithBatch(w.Context(), "s", []collections.Item[int]{{Offset: 1}, {Offset: 2}}), "sum", 2))
		must(0, w.stage(w.in.Cursor("c"), "s"))
	})
}

func TestStageWithOnlyDuplicatesHasNote(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withDuplicateWorld(t, func(w *duplicateWorld) {
		run := func(cursor string, want int, sources ...string) {
			w.Helper()
			must(0, w.stage(w.in.Cursor(cursor), sources...))
			codes := slices.DeleteFunc(w.node.Status().NoteCodes, func(c status.Code) bool { return c != status.CodeOnlyDuplicates })
			if len(codes) != want {
				w.Errorf("the node has %d notes, want %d", len(codes), want)
			}
		}
		run("c", 0, "s")
		run("c", 1, "s")
		must(w.sums.DeleteSource(w.Context(), "s"))
		run("c", 0, "s")
		run("second", 1, "s")
		w.wantLogged("have been duplicates", 1)
		time.Sleep(10 * time.Minute)
		var many []string
		for i := range 4097 {
			many = append(many, fmt.Sprint(i))
		}
		run("c", 0, many[:17]...)
		run("c", 16, many[:17]...)
		run("c", 0, many[17:]...) // the node forgets its sources
	})
}

func TestSecondWriteOfBatchNamesSkippedOffsets(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		if err := w.stage(w.in.Cursor("c"), "s", "s"); !strings.Contains(fmt.Sprint(err), "from 1 to 2, so this source will skip them") {
			w.Errorf("Run returned %v", err)
		}
		must(0, w.stage(w.in.Cursor("c"), "s", "missing"))
		if sum, _ := w.sums.Get("sum"); sum != 4 {
			w.Errorf("the sum is %d after the advised correction, want 4", sum)
		}
	})
}
