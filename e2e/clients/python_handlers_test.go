//go:build linux

package clients

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A Python pool completes a job only with the result of its handler, and ends its children cleanly.
func TestPythonHandlers(t *testing.T) {
	tier.Need(t, tier.CI, "it starts many processes and waits for timeouts")
	t.Parallel()
	s := newStore(t, 1, "")
	for scenario := range strings.FieldsSeq("rejected outcomes lifecycle executors descendants library late silence") {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			s.script(t, python, s.nodes[0].url, "handlers", scenario).Finish()
		})
	}
}
