package arch

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestFailedPartFailsCI checks that a part stops at its first error, that the later parts run, and that the run fails.
func TestFailedPartFailsCI(t *testing.T) {
	t.Parallel()
	script := "set -euo pipefail\n" + readFile(t, ".ci/lib.sh") + `
		part_bad() { false; echo continued; }
		part_good() { echo ran; }
		run_parts script "$@"`
	run := func(parts ...string) (string, error) {
		out, err := exec.Command(tier.Tool(t, "bash"), append([]string{"-c", script, "script"}, parts...)...).CombinedOutput()
		return string(out), err
	}
	want := regexp.MustCompile(`^\n== bad .*\n\n== good .*\nran\n\n== results .*\nbad +\d+ s  FAILED\ngood +\d+ s  ok\n$`)
	if out, err := run("bad", "good"); err == nil || !want.MatchString(out) {
		t.Errorf("with a bad part, the error is %v, and the output is:\n%s", err, out)
	}
	if out, err := run("good"); err != nil {
		t.Errorf("without a bad part, the error is %v, and the output is:\n%s", err, out)
	}
}
