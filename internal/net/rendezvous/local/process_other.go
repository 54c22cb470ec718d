//go:build !linux && !darwin && !windows

package local

import "errors"

// pidNamespace returns no namespace, because processes cannot be inspected on this system. Stale files are removed by
// Unreachable instead.
func pidNamespace() string { return "" }

func pidIsFree(int) bool { return false }

func inspect(int) (exited bool, startTime string, err error) { return false, "", errors.ErrUnsupported }
