// Package platform hides the differences between Windows and Unix in file operations, error codes, terminals and clocks.
// On Unix the file operations are the same as in package os.
package platform

import (
	"errors"
	"slices"
	"time"
)

// IsConnRefused reports whether err means that nothing listens on the remote port.
func IsConnRefused(err error) bool { return isAny(err, connRefused) }

// IsUnreachable reports whether err means that there is no route to the remote host or its network.
func IsUnreachable(err error) bool { return isAny(err, unreachable) }

// IsBrokenPipe reports whether a write failed because the reader closed the pipe.
func IsBrokenPipe(err error) bool { return isAny(err, brokenPipe) }

// IsTruncated reports whether a read failed because the datagram was larger than the buffer. Only Windows reports this
// as an error. Unix truncates the datagram silently.
func IsTruncated(err error) bool { return isAny(err, truncated) }

// IsReadOnlyFS reports whether err means that the file system is read-only.
func IsReadOnlyFS(err error) bool { return isAny(err, readOnlyFS) }

// IsOverQuota reports whether a write failed because of a disk quota.
func IsOverQuota(err error) bool { return isAny(err, overQuota) }

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

const (
	inUseTimeout  = 10 * time.Second // virus scanners and backup agents hold a file for several seconds
	inUseInterval = 10 * time.Millisecond
)

// RetryInUse calls op, and retries it for up to 10 s while it fails because a file is in use. On Windows an operation
// can fail while another process, such as a virus scanner, has the file open or is deleting it. On Unix op is called once.
func RetryInUse(op func() error) error { return retry(op, inUse) }

// retry calls op until it returns something other than a transient error, or inUseTimeout has passed.
func retry(op func() error, transient []error) error {
	for deadline := time.Now().Add(inUseTimeout); ; time.Sleep(inUseInterval) {
		if err := op(); !isAny(err, transient) || !time.Now().Before(deadline) {
			return err
		}
	}
}
