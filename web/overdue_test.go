package web

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// The status lists a Go handler from shortly after its timeout until it returns, and the handler keeps its job.
func TestStatusListsOverdueHandlers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1).Node(0)
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](net, "q"))
		if _, err := q.Push(t.Context(), 0, "a", ""); err != nil {
			t.Fatal(err)
		}
		expect := func(when string, listed bool) {
			if notes := strings.Join(net.Status().Notes, "; "); strings.Contains(notes, `queue "q" are still running after their timeout: 1`) != listed {
				t.Errorf("%s, the notes are %q", when, notes)
			}
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		err := q.RunPool(ctx, collections.Pool{Timeout: time.Minute}, func(context.Context, *collections.Job[int, string, string]) error {
			time.Sleep(time.Minute + 4*time.Second)
			expect("just after the timeout", false)
			time.Sleep(2 * time.Second)
			expect("long after the timeout", true)
			stop()
			return nil
		})
		expect("after the handler", false)
		if completed := q.Status().Jobs.Completed; err != nil || completed != 1 {
			t.Errorf("the pool has completed %d jobs and returned %v", completed, err)
		}
	})
}
