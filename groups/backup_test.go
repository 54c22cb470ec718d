package groups_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/testnet"
)

// amountsOf returns the amounts in a backup of a snapCounter.
func amountsOf(t testing.TB, b []byte) (out []int64) {
	t.Helper()
	r, err := backup.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	state, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Next(); err != io.EOF {
		t.Fatalf("after the state: %v", err)
	}
	for len(state) > 0 {
		a, n := binary.Varint(state)
		out, state = append(out, a), state[n:]
	}
	return out
}

// Under load, a backup from any member holds the state at exactly the index that it reports, and includes every command
// acknowledged before the call.
func TestBackupUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key, faults := groups.RandomKey(), new(snapFaults)
		var gs []*counterGroup
		for i := range 3 {
			gs = append(gs, joinSnapCounter(t, net.Node(i), key, faults))
			within(t, bootstrapTimeout(), "online", gs[i].When().Online)
		}
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var mu sync.Mutex
		var acked groups.Index
		for i, g := range gs {
			for n := range int64(4) {
				wg.Go(func() {
					for amount := n; ctx.Err() == nil; amount += 100 {
						time.Sleep(time.Millisecond) // lets virtual time advance
						if r, err := g.ExecuteMany(ctx, amount, int64(i)); err == nil {
							mu.Lock()
							acked = max(acked, r.Range.Last)
							mu.Unlock()
						}
					}
				})
			}
		}
		type made struct {
			index groups.Index
			data  []byte
		}
		var all []made
		for i := range 12 {
			mu.Lock()
			before := acked
			mu.Unlock()
			var out bytes.Buffer
			index, err := gs[i%3].Backup(t.Context(), &out)
			if err != nil {
				t.Fatal(err)
			}
			if index < before {
				t.Errorf("backup has %d commands, want at least the %d acknowledged ones", index, before)
			}
			all = append(all, made{index, out.Bytes()})
		}
		stop()
		wg.Wait()
		var out bytes.Buffer
		last, err := gs[0].Backup(t.Context(), &out)
		if err != nil {
			t.Fatal(err)
		}
		history := amountsOf(t, out.Bytes())
		if int(last) != len(history) || last < 100 {
			t.Fatalf("%d amounts after %d commands", len(history), last)
		}
		for _, b := range all {
			if !slices.Equal(amountsOf(t, b.data), history[:b.index]) {
				t.Errorf("the backup of %d commands has the wrong state", b.index)
			}
		}
		if faults.views.Load() != faults.released.Load() {
			t.Errorf("%d views, %d released", faults.views.Load(), faults.released.Load())
		}
	})
}

// failingWriter accepts a number of bytes and then fails.
type failingWriter struct{ left int }

var errFull = errors.New("no space left")

func (w *failingWriter) Write(p []byte) (int, error) {
	w.left -= len(p)
	if w.left < 0 {
		return 0, errFull
	}
	return len(p), nil
}

func TestBackupFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		faults := new(snapFaults)
		g := joinSnapCounter(t, net.Node(0), groups.RandomKey(), faults)
		within(t, bootstrapTimeout(), "online", g.When().Online)
		execute(t, g, 1)
		if _, err := g.Backup(t.Context(), &failingWriter{100}); !errors.Is(err, errFull) {
			t.Errorf("a full disk: %v", err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := g.Backup(canceled, io.Discard); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled: %v", err)
		}
		faults.failSnapshot.Store(true)
		if _, err := g.Backup(t.Context(), io.Discard); err == nil {
			t.Error("Backup succeeded although Snapshot failed")
		}
		if _, err := join(t, net.Node(0), groups.RandomKey()).Backup(t.Context(), io.Discard); !errors.Is(err, groups.ErrNotSnapshotter) {
			t.Errorf("no Snapshotter: %v", err)
		}
		g.Close()
		if _, err := g.Backup(t.Context(), io.Discard); !errors.Is(err, groups.ErrClosed) {
			t.Errorf("closed: %v", err)
		}
		if faults.views.Load() != faults.released.Load() {
			t.Errorf("%d views, %d released", faults.views.Load(), faults.released.Load())
		}
	})
}
