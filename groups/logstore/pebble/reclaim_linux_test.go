package pebble_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// A dropped image shrinks in steps, but not while it has a reader or another hard link.
func TestDroppedImageShrinksInSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, content := t.TempDir(), bytes.Repeat([]byte{7}, 17<<20)
		s := open(t, dir)
		l, _ := openLog(t, s, group)
		defer closeAll(t, l, s)
		path := filepath.Join(dir, "images", group.String(), "1")
		// write returns a function that reports the size of the image's file in MiB, even after it is unlinked.
		write := func() (size func() int64) {
			w := must(l.Images().Create(1))
			must(w.Write(content))
			must(0, w.Commit(nil))
			f := must(os.Open(path))
			t.Cleanup(func() { f.Close() })
			return func() int64 { synctest.Wait(); return must(f.Stat()).Size() >> 20 }
		}
		check := func(when string, got, want int64) {
			t.Helper()
			if got != want {
				t.Errorf("%s: the file has %d MiB, want %d", when, got, want)
			}
		}

		size := write()
		reader := must(l.Images().Open(1))
		must(0, l.Images().Drop(1))
		time.Sleep(time.Minute)
		check("with a reader", size(), 17)
		closeAll(t, reader)
		check("after the first step", size(), 16)
		time.Sleep(time.Second)
		check("after a second", size(), 0)

		size = write()
		must(0, os.Link(path, filepath.Join(dir, "copy")))
		must(0, l.Images().Drop(1))
		time.Sleep(time.Minute)
		check("with a hard link", size(), 17)
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
