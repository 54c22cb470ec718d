//go:build !(linux && amd64)

package filecalls

import "testing"

// New skips the test.
func New(t *testing.T) Interceptor {
	t.Skip("intercepting system calls needs Linux on amd64")
	return nil
}
