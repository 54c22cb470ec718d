package collections_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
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

// stage runs a cursor from the oldest item on. Its handler makes one step.
func (w *duplicateWorld) stage(c *collections.Cursor[int]) error {
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
	defer cancel()
	must(0, c.Seek(ctx, collections.Oldest()))
	return c.Run(ctx, func(ctx context.Context, batch []collections.Item[int]) error {
		return errorOf(w.sums.Add(collections.Step(ctx, "sum"), "sum", len(batch)))
	})
}

func TestStageWithOnlyDuplicatesHasNote(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withDuplicateWorld(t, func(w *duplicateWorld) {
		run := func(cursor string, want int) {
			w.Helper()
			must(0, w.stage(w.in.Cursor(cursor)))
			codes := slices.DeleteFunc(w.node.Status().NoteCodes, func(c status.Code) bool { return c != status.CodeOnlyDuplicates })
			if len(codes) != want {
				w.Errorf("the node has %d notes, want %d", len(codes), want)
			}
		}
		run("c", 0)
		run("c", 1)
		must(w.sums.DeleteSource(w.Context(), "cursor:in/c"))
		run("c", 0)
		run("c", 1)
		w.wantLogged("have been duplicates", 1)
		time.Sleep(10 * time.Minute)
		for i := range 17 {
			run(fmt.Sprint(i), i)
			run(fmt.Sprint(i), min(i+1, 16))
		}
	})
}
