//go:build linux

package clients

import (
	"strings"
	"testing"
)

// Each job of a Node.js pool gets the outcome of its own handler, and the pool and its children end in order.
func TestNodeHandlers(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "")
	for scenario := range strings.FieldsSeq("misuse inline children lifecycle rewritten late silence") {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			s.script(t, node, s.nodes[0].url, "handlers", scenario).Finish()
		})
	}
}
