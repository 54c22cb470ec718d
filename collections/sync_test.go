package collections_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// syncKinds lists the kinds for which the specification tests that a joining node catches up. In these tests, element n
// has n as its key, priority and value.
var syncKinds = map[string]opener{
	"map": openMap[int, int], "set": openSet[int], "vec": openVec[int], "queue": openQueue[int, int, int],
}

// addRange adds the numbers in [from, to) with one call.
func addRange(ctx context.Context, p driver, from, to int) (collections.Version, error) {
	numbers := make([]int, 0, to-from)
	for n := from; n < to; n++ {
		numbers = append(numbers, n)
	}
	var o collections.Outcome[int]
	var err error
	switch p := p.(type) {
	case mapDriver[int, int]:
		o, err = p.w.PutAll(ctx, func(yield func(int, int) bool) {
			for _, n := range numbers {
				if !yield(n, n) {
					return
				}
			}
		})
	case setDriver[int]:
		o, err = p.w.AddAll(ctx, numbers...)
	case vecDriver[int]:
		o, err = p.w.Extend(ctx, numbers...)
	case queueDriver[int, int, int]:
		entries := make([]collections.Entry[int, int, int], len(numbers))
		for i, n := range numbers {
			entries[i] = collections.Entry[int, int, int]{Priority: n, Key: n, Value: n}
		}
		o, err = p.w.PushAll(ctx, entries...)
	}
	if err == nil && o.Value != len(numbers) {
		err = fmt.Errorf("only %d of %d elements are new", o.Value, len(numbers))
	}
	return o.Version, err
}

// elements returns the numbers in a collection. It yields -1 for an element whose key, priority and value differ.
func elements(p driver) iter.Seq[int] {
	return func(yield func(int) bool) {
		switch p := p.(type) {
		case mapDriver[int, int]:
			for k, v := range p.r.All() {
				if k != v {
					k = -1
				}
				if !yield(k) {
					return
				}
			}
		case setDriver[int]:
			p.r.All()(yield)
		case vecDriver[int]:
			for _, v := range p.r.All() {
				if !yield(v) {
					return
				}
			}
		case queueDriver[int, int, int]:
			for e := range p.r.Ascend() {
				if e.Key != e.Priority || e.Value != e.Priority {
					e.Key = -1
				}
				if !yield(e.Key) {
					return
				}
			}
		}
	}
}

// checkRange checks that a collection contains exactly the numbers in [0, n).
func checkRange(p driver, n int) error {
	i := 0
	for x := range elements(p) {
		if x != i {
			return fmt.Errorf("got %d at position %d of %d", x, i, n)
		}
		i++
	}
	if i != n || p.Len() != n {
		return fmt.Errorf("there are %d elements and Len is %d, want %d", i, p.Len(), n)
	}
	return nil
}

// shortRetention makes members compact their logs almost immediately, so that a joining node receives a snapshot, in
// chunks of about batch elements.
func shortRetention(batch int) collections.Option {
	return collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 4, Chunk: min(batch*8, 4<<20)}))
}

// syncTest has a writer on node 0, and opens readers.
type syncTest struct {
	*testing.T
	net  *testnet.Net
	open opener
	opts []collections.Option
	w    driver
	last collections.Version
}

// runSyncTest runs a test for each kind.
func runSyncTest(t *testing.T, nodes int, opt collections.Option, do func(t *syncTest)) {
	for kind, open := range syncKinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			withNet(t, nodes, func(t *testing.T, net *testnet.Net) {
				s := &syncTest{T: t, net: net, open: open, opts: []collections.Option{opt}}
				s.w = s.openOnline(0, false, onlineTimeout)
				do(s)
			})
		})
	}
}

// openOnline opens the collection on a node and waits until it is online.
func (t *syncTest) openOnline(i int, reader bool, within time.Duration) driver {
	t.Helper()
	return t.join(i, reader, within)()
}

// join opens the collection on a node and returns a function that waits until it is online. The timeout starts when
// join is called.
func (t *syncTest) join(i int, reader bool, within time.Duration) func() driver {
	t.Helper()
	h, err := t.open(t.net.Node(i), "x", reader, t.opts...)
	if err != nil {
		t.Fatal(err)
	}
	joined := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		joined <- h.When().Online(ctx)
	}()
	return func() driver {
		t.Helper()
		if err := <-joined; err != nil {
			t.Fatalf("node %d: %v", i, err)
		}
		return h
	}
}

// add writes the numbers in [from, to), size numbers per call.
func (t *syncTest) add(from, to, size int) {
	t.Helper()
	for ; from < to; from += size {
		v, err := addRange(t.Context(), t.w, from, min(from+size, to))
		if err != nil {
			t.Fatal(err)
		}
		t.last = v
	}
}

// checkConverged checks that the handles and the writer soon contain exactly the numbers in [0, n).
func (t *syncTest) checkConverged(n int, all ...driver) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second+time.Duration(n)*10*time.Millisecond)
	defer cancel()
	for i, h := range append(all, t.w) {
		if err := h.When().Reaches(ctx, t.last); err != nil {
			t.Fatalf("handle %d: %v", i, err)
		}
		if err := checkRange(h, n); err != nil {
			t.Errorf("handle %d: %v", i, err)
		}
	}
}

// spec: collections/sync/frozen (M S V P)
//
// defects: 42
func TestSyncFrozen(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		items, batch int
		single       bool // whether all items are written with one call
	}{
		{1, 100, false}, {100, 30, false}, {1000, 100, false}, {10_000, 100, false}, {10_000, 1000, false}, {100_000, 100, false}, {100_000, 100, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			if c.items > 10_000 {
				tier.Need(t, tier.Long, "it takes many seconds of CPU time")
			}
			runSyncTest(t, 3, shortRetention(c.batch), func(t *syncTest) {
				r := t.openOnline(1, true, onlineTimeout)
				t.add(0, c.items, itemsPerCall(c.items, c.batch, c.single))
				t.checkConverged(c.items, r, t.openOnline(2, true, joinTimeout))
			})
		})
	}
}

// itemsPerCall returns how many numbers each call writes.
func itemsPerCall(items, batch int, single bool) int {
	if single {
		return items
	}
	return batch
}

// spec: collections/sync/writes_during_sync (M S V P)
//
// defects: 39
func TestSyncWhileWriting(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		items, extra, batch int
		single              bool
	}{
		{100, 50, 100, true}, {1000, 500, 100, true}, {100_000, 5000, 100, false}, {100_000, 5000, 100, true}, {100_000, 5000, 1000, false}, {100_000, 5000, 1000, true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			if c.items > 10_000 {
				tier.Need(t, tier.Long, "it takes many seconds of CPU time")
			}
			runSyncTest(t, 3, shortRetention(c.batch), func(t *syncTest) {
				r := t.openOnline(1, true, onlineTimeout)
				t.add(0, c.items, itemsPerCall(c.items, c.batch, c.single))
				late := t.join(2, true, joinTimeout)
				t.add(c.items, c.items+c.extra, 1)
				t.checkConverged(c.items+c.extra, r, late())
			})
		})
	}
}

// spec: collections/sync/empty (M S V P)
func TestSyncEmpty(t *testing.T) {
	t.Parallel()
	runSyncTest(t, 2, shortRetention(100), func(t *syncTest) { t.checkConverged(0, t.openOnline(1, true, joinTimeout)) })
}

// spec: collections/sync/single_entry (M P)
// spec: collections/sync/single_element (S V)
func TestSyncSingle(t *testing.T) {
	t.Parallel()
	runSyncTest(t, 3, shortRetention(100), func(t *syncTest) {
		r := t.openOnline(1, true, onlineTimeout)
		t.add(0, 1, 1)
		t.checkConverged(1, r, t.openOnline(2, true, joinTimeout))
		if q, ok := t.w.(queueDriver[int, int, int]); ok {
			lowest, _ := q.r.Min()
			if highest, ok := q.r.Max(); !ok || lowest != highest {
				t.Errorf("with one entry, Min is %v, Max is %v", lowest, highest)
			}
		}
	})
}

// A reader that is opened before any writer waits for a writer, and reports that in its status.
//
// spec: collections/sync/reader_before_writer (M S V P)
func TestSyncReaderFirst(t *testing.T) {
	t.Parallel()
	for kind, open := range syncKinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			withNet(t, 2, func(t *testing.T, net *testnet.Net) {
				r, err := open(net.Node(1), "x", true)
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(30 * time.Second)
				if s := r.Status(); s.Online || !strings.Contains(s.Reason, "writer") {
					t.Errorf("a reader alone: online %v, reason %q", s.Online, s.Reason)
				}
				s := &syncTest{T: t, net: net, open: open}
				s.w = s.openOnline(0, false, onlineTimeout)
				s.add(0, 100, 100)
				waitOnline(t, r)
				s.checkConverged(100, r)
				if s := r.Status(); !s.Online || s.Reason != "" {
					t.Errorf("with a writer: online %v, reason %q", s.Online, s.Reason)
				}
			})
		})
	}
}

// spec: collections/sync/extreme_batch_sizes (M S V P)
func TestSyncBatchSizes(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, c := range []struct{ items, batch int }{{10, 10_000}, {100, 100_000}, {100, 1}, {1000, 1}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			runSyncTest(t, 2, shortRetention(c.batch), func(t *syncTest) {
				t.add(0, c.items, c.batch)
				t.checkConverged(c.items, t.openOnline(1, true, joinTimeout))
			})
		})
	}
}

// spec: collections/sync/many_readers (M S V P)
func TestSyncManyReaders(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	runSyncTest(t, 6, shortRetention(100), func(t *syncTest) {
		t.add(0, 1000, 1000)
		var joining []func() driver
		for i := range 5 {
			joining = append(joining, t.join(1+i, true, onlineTimeout))
		}
		var rs []driver
		for _, wait := range joining {
			rs = append(rs, wait())
		}
		t.checkConverged(1000, rs...)
	})
}

// spec: collections/sync/incremental_after_convergence (M S V P)
func TestSyncIncremental(t *testing.T) {
	t.Parallel()
	runSyncTest(t, 3, shortRetention(100), func(t *syncTest) {
		a, b := t.openOnline(1, true, onlineTimeout), t.openOnline(2, true, onlineTimeout)
		t.add(0, 500, 50)
		t.checkConverged(500, a, b)
		t.add(500, 1000, 50)
		t.checkConverged(1000, a, b)
	})
}

// Reads are consistent at every moment while a reader catches up.
//
// spec: collections/sync/concurrent_reads_during_sync (M S V P)
func TestSyncConcurrentReads(t *testing.T) {
	t.Parallel()
	runSyncTest(t, 2, shortRetention(100), func(t *syncTest) {
		r, err := t.open(t.net.Node(1), "x", true, t.opts...)
		if err != nil {
			t.Fatal(err)
		}
		written := make(chan error)
		go func() {
			var err error
			// The writes must outlast the first read, which waits until the reader is online.
			for from := 0; from < 10_000 && err == nil; from += 2000 {
				_, err = addRange(t.Context(), t.w, from, from+2000)
				time.Sleep(50 * time.Millisecond)
			}
			written <- err
		}()
		states := 0
		for was, n := -1, 0; n < 10_000; time.Sleep(100 * time.Microsecond) {
			n = r.Len()
			if n == was {
				continue
			}
			if err := checkRange(r, n); err != nil {
				t.Fatal(err)
			}
			was = n
			states++
		}
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		if states < 2 {
			t.Errorf("only %d states were seen", states)
		}
	})
}

// spec: collections/sync/extend_during_snapshot_sync (M S V P)
func TestSyncExtend(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for _, c := range []struct{ items, extra, batch int }{{1000, 500, 100}, {10_000, 5000, 100}, {10_000, 5000, 1000}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			runSyncTest(t, 3, shortRetention(c.batch), func(t *syncTest) {
				r := t.openOnline(1, true, onlineTimeout)
				t.add(0, c.items, c.batch)
				late := t.join(2, true, joinTimeout)
				t.add(c.items, c.items+c.extra, c.extra)
				t.checkConverged(c.items+c.extra, r, late())
			})
		})
	}
}

// spec: collections/sync/clear_and_repopulate (M S V P)
func TestSyncClear(t *testing.T) {
	t.Parallel()
	runSyncTest(t, 3, shortRetention(100), func(t *syncTest) {
		r := t.openOnline(1, true, onlineTimeout)
		t.add(0, 500, 100)
		if got, _, err := t.w.exec(t.Context(), "clear", nil); err != nil || got != "500 true" {
			t.Fatalf("clear: %s %v", got, err)
		}
		t.add(0, 200, 100)
		t.checkConverged(200, r, t.openOnline(2, true, joinTimeout))
	})
}

// spec: collections/sync/large_values (M P)
// spec: collections/sync/large_elements (S V)
func TestSyncLarge(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for kind, c := range map[string]struct {
		open       opener
		verb, form string
	}{
		"map":   {openMap[int, string], "putall", "%d=%s"},
		"set":   {openSet[string], "addall", "%d%s"},
		"vec":   {openVec[string], "extend", "%d%s"},
		"queue": {openQueue[int, string, string], "pushall", "5:%d=%s"},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			withNet(t, 3, func(t *testing.T, net *testnet.Net) {
				s := &syncTest{T: t, net: net, open: c.open, opts: []collections.Option{shortRetention(1250)}}
				s.w = s.openOnline(0, false, onlineTimeout)
				r := s.openOnline(1, true, onlineTimeout)
				for i := 0; i < 100; i += 10 {
					var args []string
					for k := i; k < i+10; k++ {
						args = append(args, fmt.Sprintf(c.form, k, strings.Repeat("x", 10_000)))
					}
					_, v, err := s.w.exec(t.Context(), c.verb, args)
					if err != nil {
						t.Fatal(err)
					}
					s.last = v
				}
				want, err := s.w.dump()
				if err != nil || s.w.Len() != 100 {
					t.Fatalf("%d elements: %v", s.w.Len(), err)
				}
				for _, h := range []driver{r, s.openOnline(2, true, 30*time.Second)} {
					waitVersion(t, s.last, h)
					if got, err := h.dump(); err != nil || got != want {
						t.Errorf("a reader with %d elements differs from the writer: %v", h.Len(), err)
					}
				}
			})
		})
	}
}

// spec: collections/sync/recreate_reader (M S V P)
func TestSyncRecreateReader(t *testing.T) {
	t.Parallel()
	runSyncTest(t, 2, shortRetention(100), func(t *syncTest) {
		r := t.openOnline(1, true, onlineTimeout)
		t.add(0, 100, 100)
		t.checkConverged(100, r)
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		if err := checkRange(r, 0); err != nil {
			t.Errorf("a closed handle: %v", err)
		}
		if _, err := r.dump(); err != nil || !errors.Is(r.Strong(t.Context()), collections.ErrClosed) {
			t.Errorf("a closed handle: %v", err)
		}
		t.add(100, 200, 100)
		t.checkConverged(200, t.openOnline(1, true, joinTimeout))
	})
}
