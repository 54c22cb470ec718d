package main

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestLedger(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		transfers := []transfer{
			{"ann", "bob", 1, "no funds"}, {bank, "ann", 500, "salary"}, {"ann", "bob", 200, "rent"}, {"bob", "ann", -1, "invalid"},
		}
		if err := machinetest.Check(func() *ledger { return newLedger(dir) }, transfers, []string{bank, "ann", "bob"}); err != nil {
			t.Fatal(err)
		}
	})
	wantFiles(t, dir)
}

func TestBadTransfersAreRejected(t *testing.T) {
	l := newLedger(t.TempDir())
	defer l.CloseState()
	l.Apply(groups.ApplyContext{Index: 1}, transfer{From: bank, To: "ann", Cents: 5})
	for bad, want := range map[transfer]error{
		{From: "ann", To: "bob", Cents: 6}:                     errFunds,
		{From: bank, To: "ann", Cents: math.MaxInt64}:          errFunds,
		{From: "ann", To: "bob"}:                               errInvalid,
		{From: "ann", To: "ann", Cents: 1}:                     errInvalid,
		{From: "ann", Cents: 1}:                                errInvalid,
		{From: bank, To: strings.Repeat("x", 1<<16), Cents: 1}: errInvalid,
	} {
		if got := l.Apply(groups.ApplyContext{Index: 2}, bad).Err; got != want {
			t.Errorf("%.80v: got %v, want %v", bad, got, want)
		}
	}
	must(l.FlushState())
	if got := l.Query("ann"); got != (result{Balance: 5}) {
		t.Errorf("ann has %v", got)
	}
}

// A state of many chunks and several transactions of Restore is copied exactly, while the file grows under an open view.
func TestLargeSnapshot(t *testing.T) {
	dir := t.TempDir()
	source, restored, failed := newLedger(dir), newLedger(dir), newLedger(dir)
	var ctx groups.ApplyContext
	pay := func(count int) {
		for range count {
			ctx.Index++
			source.Apply(ctx, transfer{From: bank, To: "ann", Cents: 1})
		}
		must(source.FlushState())
	}
	const count = restoreRows + 500
	pay(count)
	v := snapshot(t, source)
	var copies [3]bytes.Buffer
	var writers sync.WaitGroup
	for i := range 2 {
		writers.Go(func() { write(t, v, &copies[i]) })
	}
	pay(2 * count)
	writers.Wait()
	v.Release()

	data := copies[0].Bytes()
	if err := restored.Restore(bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
	v = snapshot(t, restored)
	write(t, v, &copies[2])
	v.Release()
	if !bytes.Equal(data, copies[1].Bytes()) || !bytes.Equal(data, copies[2].Bytes()) || bytes.Count(data, []byte("\n")) != count+2 {
		t.Error("the snapshots differ, or lack rows")
	}
	if got := restored.Query("ann"); got != (result{Balance: count}) {
		t.Errorf("ann has %v", got)
	}
	if failed.Restore(bytes.NewReader(data[:len(data)-5])) == nil {
		t.Error("Restore accepts a truncated row")
	}
	for _, l := range []*ledger{source, restored, failed} {
		must(l.CloseState())
	}
	wantFiles(t, dir)
}

func TestOnlyLeftoversAreRemoved(t *testing.T) {
	dir := t.TempDir()
	others := []string{"instance-0123456789abcdef.db.copy", "instance-old.db", "node.key"}
	for _, name := range append(others, filepath.Base(newLedger(dir).path)) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := removeLeftovers(dir); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, dir, others...)
}

func snapshot(t *testing.T, l *ledger) groups.View {
	t.Helper()
	v, err := l.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func write(t *testing.T, v groups.View, to *bytes.Buffer) {
	t.Helper()
	if n, err := v.WriteTo(to); err != nil || n != int64(to.Len()) {
		t.Errorf("WriteTo wrote %d bytes, and returned %d, %v", to.Len(), n, err)
	}
}

func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if !slices.Equal(got, want) {
		t.Errorf("the directory has %d files, starting with %q, want %q", len(got), got[:min(len(got), 5)], want)
	}
}
