//go:build linux

package clients

import (
	"strings"
	"testing"
)

// A process that a successful job has started in its own session keeps running when the pool stops or replaces the child,
// when the child does not exit in time, and when the child crashes or is killed during a later job.
func TestDaemonOutlivesChild(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		s := newStore(t, 1, "")
		for scenario := range strings.FieldsSeq("stop replace slow-exit crash kill") {
			t.Run(scenario, func(t *testing.T) {
				t.Parallel()
				s.script(t, c, s.nodes[0].url, "daemons", scenario).Finish()
			})
		}
	})
}
