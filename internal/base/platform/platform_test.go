package platform

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

func TestErrorCodes(t *testing.T) {
	onWindows := runtime.GOOS == "windows"
	for _, c := range []struct {
		name string
		is   func(error) bool
		code syscall.Errno
		want bool
	}{
		{"ECONNREFUSED", IsConnRefused, syscall.ECONNREFUSED, true},
		{"WSAECONNREFUSED", IsConnRefused, 10061, onWindows},
		{"ECONNRESET", IsConnRefused, syscall.ECONNRESET, false},
		{"ENETUNREACH", IsUnreachable, syscall.ENETUNREACH, true},
		{"EHOSTUNREACH", IsUnreachable, syscall.EHOSTUNREACH, true},
		{"WSAENETUNREACH", IsUnreachable, 10051, onWindows},
		{"WSAEHOSTUNREACH", IsUnreachable, 10065, onWindows},
		{"EPIPE", IsBrokenPipe, syscall.EPIPE, true},
		{"ERROR_NO_DATA", IsBrokenPipe, 232, onWindows},
		{"WSAEMSGSIZE", IsTruncated, 10040, onWindows},
		{"EROFS", IsReadOnlyFS, syscall.EROFS, true},
		{"ERROR_WRITE_PROTECT", IsReadOnlyFS, 19, onWindows},
	} {
		if got := c.is(os.NewSyscallError("call", c.code)); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
		if c.is(nil) {
			t.Errorf("%s: a nil error matches", c.name)
		}
	}
}

func TestRetry(t *testing.T) {
	busy, other := errors.New("busy"), errors.New("other")
	for _, c := range []struct {
		name    string
		results []error // the last one repeats
		want    error
		elapsed time.Duration
	}{
		{"success", []error{nil}, nil, 0},
		{"permanent error", []error{other, nil}, other, 0},
		{"transient error", []error{busy, busy, nil}, nil, 2 * inUseInterval},
		{"timeout", []error{busy}, busy, inUseTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, calls := time.Now(), 0
				err := retry(func() error {
					calls++
					return c.results[min(calls, len(c.results))-1]
				}, []error{busy})
				if elapsed := time.Since(start); err != c.want || elapsed != c.elapsed {
					t.Errorf("got %v after %v, want %v after %v", err, elapsed, c.want, c.elapsed)
				}
			})
		})
	}
}

func TestOpenFileCanBeReplacedAndRemoved(t *testing.T) {
	ostest.SkipOnWine(t, "an open file cannot be replaced")
	path := filepath.Join(t.TempDir(), "file")
	readers := make(map[string]*os.File)
	for _, content := range []string{"old", "new"} {
		if err := os.WriteFile(path+".tmp", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Rename(path+".tmp", path); err != nil {
			t.Fatal(err)
		}
		f, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		readers[content] = f
	}
	if err := Remove(path); err != nil {
		t.Fatal(err)
	}
	for want, f := range readers {
		if got, err := io.ReadAll(f); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
		f.Close()
	}
	if _, err := Open(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open after Remove: got %v, want fs.ErrNotExist", err)
	}
}
