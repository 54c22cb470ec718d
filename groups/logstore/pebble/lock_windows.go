package pebble

import "golang.org/x/sys/windows"

// errLockHeld is the error for a lock file that another process has open.
const errLockHeld = windows.ERROR_SHARING_VIOLATION
