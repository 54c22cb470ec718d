package inspect

import (
	"strings"
	"testing"
)

func TestWrapKeepsCommandIntact(t *testing.T) {
	t.Parallel()
	command := "mosaik restore '/two  spaces/" + strings.Repeat("x", lineWidth) + "' --network=shop"
	quoted := `"mosaik queue jobs shop 'two  "spaces` + strings.Repeat(" x", lineWidth) + `'",`
	for note, want := range map[string]string{
		"run " + quoted + " first":         "run\n  " + quoted + "\n  first\n",
		"run on that host: " + command:     "run on that host:\n    " + command + "\n",
		"run on that host: mosaik\nstatus": "run on that host: mosaik status\n",
	} {
		if got := wrap("", []string{note}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
