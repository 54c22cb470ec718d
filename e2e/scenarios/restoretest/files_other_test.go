//go:build !(linux && amd64)

package restoretest

import "testing"

func filesInterceptor(t *testing.T) func(*filesFault, func() error) error {
	t.Skip("injecting faults into system calls needs Linux on amd64")
	return nil
}
