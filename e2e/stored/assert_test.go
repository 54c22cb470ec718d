package stored

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// A failure is the panic with which the functions of this file abort a call of try. A synctest bubble has no subtests, and
// T.Fatal would hide the results of the remaining collections.
type failure string

// try calls f, and reports its failure under the given name.
func try(t *testing.T, name string, f func()) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			t.Errorf("%s: %s", name, r)
		default:
			panic(r)
		}
	}()
	f()
}

// fail aborts with the position of the first caller outside of this file.
func fail(format string, args ...any) {
	_, self, _, _ := runtime.Caller(0)
	for depth := 1; ; depth++ {
		if _, file, line, _ := runtime.Caller(depth); file != self {
			panic(failure(fmt.Sprintf("%s:%d: %s", filepath.Base(file), line, fmt.Sprintf(format, args...))))
		}
	}
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func found[T any](v T, ok bool, err error) T {
	check(err)
	if !ok {
		fail("found no %T", v)
	}
	return v
}

func errorOf[T any](_ T, err error) error { return err }

func collect[T any](seq iter.Seq2[T, error]) (all []T) {
	for v, err := range seq {
		all = append(all, must(v, err))
	}
	return all
}

func first[T any](seq iter.Seq2[T, error]) (T, error) {
	next, stop := iter.Pull2(seq)
	defer stop()
	v, err, _ := next()
	return v, err
}

func equal[T comparable](what string, got, want T) {
	if got != want {
		fail("%s: got %v, want %v", what, got, want)
	}
}

func failsWith(what string, err, want error) {
	if !errors.Is(err, want) {
		fail("%s: got the error %v, want %v", what, err, want)
	}
}

// equalLines reports the first line that differs. It ignores the white space around both texts.
func equalLines(got, want string) {
	const end = "\n(end)"
	wantLines := strings.Split(strings.TrimSpace(want)+end, "\n")
	for i, line := range strings.Split(strings.TrimSpace(got)+end, "\n") {
		if line != wantLines[i] {
			fail("line %d:\n got %s\nwant %s", i+1, line, wantLines[i])
		}
	}
}
