package platform

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/windows"
)

// Windows never returns the POSIX codes in these lists. They are included because Go code can return them, as the
// QUIC dialer does.
var (
	connRefused = []error{windows.WSAECONNREFUSED, windows.ERROR_CONNECTION_REFUSED, syscall.ECONNREFUSED}
	unreachable = []error{
		windows.WSAENETUNREACH, windows.ERROR_NETWORK_UNREACHABLE, syscall.ENETUNREACH,
		windows.WSAEHOSTUNREACH, windows.ERROR_HOST_UNREACHABLE, syscall.EHOSTUNREACH,
	}
	brokenPipe = []error{windows.ERROR_NO_DATA, windows.ERROR_BROKEN_PIPE, syscall.EPIPE}
	readOnlyFS = []error{windows.ERROR_WRITE_PROTECT, syscall.EROFS}
	overQuota  = []error{windows.ERROR_DISK_QUOTA_EXCEEDED, syscall.EDQUOT}
	truncated  = []error{windows.WSAEMSGSIZE}

	// Access is denied if the target of a rename is open, or if the deletion of a file or its directory is pending.
	inUse = []error{windows.ERROR_SHARING_VIOLATION, windows.ERROR_ACCESS_DENIED, windows.ERROR_DELETE_PENDING}
)

// open differs from os.Open by FILE_SHARE_DELETE.
func open(name string) (*os.File, error) {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	const (
		share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
		flags = windows.FILE_ATTRIBUTE_NORMAL | windows.FILE_FLAG_BACKUP_SEMANTICS // needed to open a directory
	)
	h, err := windows.CreateFile(path, windows.GENERIC_READ, share, nil, windows.OPEN_EXISTING, flags, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(h), name), nil
}

// rename falls back to os.Root if the target is in use. os.Rename calls MoveFileEx, which cannot replace an open file.
// os.Root renames with POSIX semantics where the file system supports them.
func rename(from, to string) error {
	err := os.Rename(from, to)
	dir := filepath.Dir(to)
	if !isAny(err, inUse) || filepath.Dir(from) != dir {
		return err
	}
	root, rootErr := os.OpenRoot(dir)
	if rootErr != nil {
		return err
	}
	defer root.Close()
	if root.Rename(filepath.Base(from), filepath.Base(to)) != nil {
		return err // the first error has the full paths
	}
	return nil
}

// syncDir is a variable for tests.
var syncDir = func(string) error { return nil }

// EnableANSI prepares a terminal for ANSI escape sequences and reports whether it supports them.
func EnableANSI(terminal *os.File) bool {
	h := windows.Handle(terminal.Fd())
	var mode uint32
	if windows.GetConsoleMode(h, &mode) != nil {
		return false
	}
	return windows.SetConsoleMode(h, mode|windows.ENABLE_PROCESSED_OUTPUT|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}
