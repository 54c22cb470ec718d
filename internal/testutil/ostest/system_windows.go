package ostest

import (
	"errors"

	"golang.org/x/sys/windows"
)

// ErrNoSpace is the system's error for a full disk.
const ErrNoSpace = windows.ERROR_DISK_FULL

// ErrAddrInUse is the system's error for a port that another socket has bound.
const ErrAddrInUse = windows.WSAEADDRINUSE

func onWine() bool {
	return windows.NewLazySystemDLL("ntdll.dll").NewProc("wine_get_version").Find() == nil
}

func lacksPrivilege(err error) bool { return errors.Is(err, windows.ERROR_PRIVILEGE_NOT_HELD) }
