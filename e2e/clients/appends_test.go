//go:build unix

package clients

import "testing"

// Concurrent appends share requests, and a cursor that has caught up keeps its connection. The functions in testdata/appends.py
// and testdata/appends.mjs describe the cases.
func TestAppends(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		s := newStore(t, 1, "")
		names := []string{"shared", "own_errors", "own_cancellation", "live_cursor"}
		if c == python {
			names = append(names, "threads", "interrupted_thread", "canceled_sender", "token_timeout", "exit_in_sender", "quiet_sender")
		} else {
			names = append(names, "rounds", "fake_timers")
		}
		for _, name := range names {
			t.Run(name, func(t *testing.T) {
				s.script(t, c, s.nodes[0].url, "appends", name).Finish()
			})
		}
	})
}
