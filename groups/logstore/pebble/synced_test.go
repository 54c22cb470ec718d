package pebble_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
)

// Each kind of write is on disk when the store reports it as safe, even if it is the only write in its batch. Other
// nodes may already rely on a vote, a record or an owner, so a crash must not undo it.
func TestEachWriteIsSynced(t *testing.T) {
	t.Parallel()
	owner := id.PeerID{7}
	for name, x := range map[string]struct {
		batch logstore.Batch
		there func(logstore.Log) bool
	}{
		"term": {logstore.Batch{State: state(2, 3, 1)}, func(l logstore.Log) bool {
			st, _, _ := l.InitialState()
			return st.GetTerm() == 2
		}},
		"vote": {logstore.Batch{State: state(1, 5, 1)}, func(l logstore.Log) bool {
			st, _, _ := l.InitialState()
			return st.GetVote() == 5
		}},
		"record": {logstore.Batch{Record: []byte("new")}, func(l logstore.Log) bool { return string(l.Record()) == "new" }},
		"schema": {logstore.Batch{Schema: []byte("new")}, func(l logstore.Log) bool { return string(l.Schema()) == "new" }},
		"begin": {logstore.Batch{Begin: position(9, 1)}, func(l logstore.Log) bool {
			first, _ := l.FirstIndex()
			return first == 10
		}},
		"entry": {logstore.Batch{Entries: entries(2, 2, 1, "x")}, func(l logstore.Log) bool {
			last, _ := l.LastIndex()
			return last == 2
		}},
		"owner": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := vfs.NewCrashableMem()
			s := open(t, "store", pebble.WithFS(mem))
			l, n := openLog(t, s, group)
			put(t, l, n, logstore.Batch{State: state(1, 3, 1), Entries: entries(1, 1, 1, "x"), Record: []byte("old"), Schema: []byte("old")})
			if x.there == nil {
				if err := s.Claim(owner); err != nil {
					t.Fatal(err)
				}
			} else {
				put(t, l, n, x.batch)
			}
			left := mem.CrashClone(vfs.CrashCloneCfg{})
			closeAll(t, l, s)

			s = open(t, "store", pebble.WithFS(left))
			l, _ = openLog(t, s, group)
			if x.there != nil && !x.there(l) {
				t.Error("the write was lost in a crash")
			}
			if err := s.Claim(id.PeerID{8}); x.there == nil && !errors.Is(err, logstore.ErrOtherNode) {
				t.Errorf("another node's claim after a crash: %v", err)
			}
			closeAll(t, l, s)
		})
	}
}

// A crash at any step of writing an image leaves either the complete image or none. After Commit has returned, it
// leaves the complete image.
func TestImageCommitIsAtomic(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 30))
	content := make([]byte, 150_000)
	for i := range content {
		content[i] = byte(rng.Uint32())
	}
	mem := vfs.NewCrashableMem()
	var mu sync.Mutex // guards crashed
	var crashed []*vfs.MemFS
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.Contains(op.Path, "images") || op.Kind == errorfs.OpOpenDir {
			mu.Lock()
			defer mu.Unlock()
			for range 10 {
				crashed = append(crashed, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng}))
			}
		}
		return nil
	}))
	s := open(t, "store", pebble.WithFS(fs))
	l, _ := openLog(t, s, group)
	mu.Lock()
	crashed = nil // Ignore the writes of Open.
	mu.Unlock()
	w, err := l.Images().Create(5)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Commit([]byte("what")); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	all := append(crashed, mem.CrashClone(vfs.CrashCloneCfg{}))
	mu.Unlock()
	closeAll(t, l, s)

	whole := 0
	for i, left := range all {
		im, err := pebble.OpenImage(left, "store", group, 5)
		if errors.Is(err, logstore.ErrNoImage) && i < len(all)-1 {
			continue
		}
		if err != nil {
			t.Fatalf("crash %d of %d: %v", i, len(all), err)
		}
		got, err := io.ReadAll(io.NewSectionReader(im, 0, im.Size()))
		if err != nil || !bytes.Equal(got, content) || string(im.Meta()) != "what" {
			t.Fatalf("crash %d of %d: %d bytes, %v", i, len(all), len(got), err)
		}
		whole++
		closeAll(t, im)
	}
	if whole < 2 || whole == len(all) {
		t.Errorf("the image was there after %d of %d crashes", whole, len(all))
	}
}
