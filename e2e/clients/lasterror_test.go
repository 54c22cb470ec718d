//go:build linux

package clients

import "testing"

// The last error of a job is exactly its message, and the traceback is a separate field.
func TestLastError(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		s := newStore(t, 1, "")
		for _, part := range []string{"message", "traceback"} {
			t.Run(part, func(t *testing.T) { s.script(t, c, s.nodes[0].url, "lasterror", part).Finish() })
		}
	})
}
