package replica

import (
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// sampleReplicas returns replicas that together use every field of the snapshot format.
func sampleReplicas() map[string]*Replica {
	const now = 1_700_000_000_000_000_000
	all := make(map[string]*Replica)
	do := func(r *Replica, typ uint64, ops ...Op) {
		r.Apply(LogPosition{r.applied.Version + 1, now + int64(r.applied.Version)}, &Command{Type: typ, V3: true, Do: ops})
	}
	for name, kind := range map[string]Kind{"table": KindTable, "list": KindList, "queue": KindQueue, "jobs": KindQueue, "line": KindTable} {
		r, typ := newDeclared(kind, 300)
		do(r, 0, Op{Act: Declare, Key: "string", Value: "postcard/1 {A string}"}) // rejected
		for i := range 3 {
			key := Text(fmt.Sprint("k", i))
			do(r, typ, Op{Act: Put, Key: key, Value: "v", TTL: int64(i) * 1e9}, Op{Act: Insert, Value: key, At: Last}, Op{Act: Push, Key: key, To: "p", Value: "v"})
		}
		all[name] = r
	}
	jobs, typ := all["jobs"], RowType{Key: "string", Value: "postcard/1 string"}.Digest()
	do(jobs, typ, Op{Act: Claim, To: "worker", At: 7, TTL: 1e9})
	do(jobs, typ, Op{Act: Schedule, Key: "later", To: "p", Value: "v", TTL: 1e9})
	line := all["line"]
	grant := Command{Type: typ, Turn: NewTurn(1, 2), V3: true, Do: []Op{{Act: Grant, Key: "lock", Value: "me"}}}
	line.Apply(LogPosition{line.applied.Version + 1, now + 100}, &grant)
	for turn := range uint64(2) {
		grant.Turn = NewTurn(10+turn, 4)
		line.Apply(LogPosition{line.applied.Version + 1, now + 101}, &grant)
	}
	do(line, typ, Op{Act: Delete, Key: "lock"})
	grant.Turn = NewTurn(20, 6)
	line.Apply(LogPosition{line.applied.Version + 1, now + 102}, &grant) // blocked by the first waiter
	return all
}

// Snapshots are stored on disk and sent to members of other releases, so their bytes must not change.
func TestSnapshotBytes(t *testing.T) {
	t.Parallel()
	golden, err := os.ReadFile("testdata/states.txt")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	all := sampleReplicas()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		whole := snapshotOf(t, all[name])
		fmt.Fprintf(&got, "%s\n%s\n", name, hex.Dump([]byte(whole)))
		again := New(all[name].kind)
		if err := again.Restore(strings.NewReader(whole)); err != nil || snapshotOf(t, again) != whole {
			t.Errorf("%s: the snapshot changed in a round trip: %v", name, err)
		}
	}
	if got.String() != string(golden) {
		t.Errorf("the snapshots are\n%s\nwant\n%s", &got, golden)
	}
}

// The same code writes and reads snapshots. Writing must not modify the replica, so two concurrent writes are safe. The
// test relies on the race detector.
func TestConcurrentWriteTo(t *testing.T) {
	t.Parallel()
	for name, r := range sampleReplicas() {
		frozen, want := r.Freeze(), snapshotOf(t, r)
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				var got strings.Builder
				if _, err := frozen.WriteTo(&got); err != nil || got.String() != want {
					t.Errorf("%s: %q, %v", name, got.String(), err)
				}
			})
		}
		wg.Wait()
	}
}

// largeReplicas returns a large replica of each kind.
func largeReplicas() map[string]*Replica {
	all := make(map[string]*Replica)
	for name, kind := range map[string]Kind{"table": KindTable, "list": KindList, "queue": KindQueue} {
		r, typ := newDeclared(kind, 0)
		value := Text(strings.Repeat("x", 64))
		for i := range uint64(200_000) {
			key := Text(fmt.Sprintf("key %08d", i*7919%200_000))
			op := map[Kind]Op{KindTable: {Act: Put, Key: key, Value: value}, KindList: {Act: Insert, At: Last, Value: value}, KindQueue: {Act: Push, Key: key, To: key[8:], Value: value}}[kind]
			r.Apply(LogPosition{i + 2, int64(i)}, &Command{Type: typ, Do: []Op{op}})
		}
		all[name] = r
	}
	return all
}

func BenchmarkState(b *testing.B) {
	for name, r := range largeReplicas() {
		frozen := r.Freeze()
		whole := snapshotOf(b, r)
		b.Run("write "+name, func(b *testing.B) {
			b.SetBytes(int64(len(whole)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := frozen.WriteTo(io.Discard); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("read "+name, func(b *testing.B) {
			b.SetBytes(int64(len(whole)))
			b.ReportAllocs()
			for b.Loop() {
				if err := New(r.kind).Restore(strings.NewReader(whole)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
