package clients

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// These tests are fixed cases of the four rules in docs/reference/client-libraries.md. The functions in testdata/rules.py and
// testdata/rules.mjs describe them.

// rulesScript starts a case with a limit of 1,024 descriptors. The case names its collections after its interpreter.
func (s *store) rulesScript(t *testing.T, c client, name string) *proctest.Process {
	t.Helper()
	cmd := c.command(t, strings.Join(s.urls(), ","), "rules", name)
	cmd.Path = tier.Tool(t, "sh")
	cmd.Args = append([]string{"sh", "-c", `ulimit -n 1024 && exec "$@"`, "sh"}, cmd.Args...)
	cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN="+token)
	return proctest.Start(t, cmd)
}

// This test is not parallel, for the same reason as TestNodeBursts.
func TestRules(t *testing.T) {
	bothClients(t, func(t *testing.T, c client) {
		names := []string{"lock_waiters", "order_of_waiters", "many_objects", "contended_lock", "slow_link", "full_queues", "many_holders",
			"late_poll", "canceled_before_poll", "blocked_loop", "stop_cursor"}
		if c == python {
			names = append(names, "shared_lock_object", "shared_blocking_objects", "blocks_in_other_contexts",
				"rejected_release", "repeated_cancellation", "keyboard_interrupt")
		}
		s := newStore(t, 1, "")
		for _, name := range names { // They run in sequence, because each has a burst.
			t.Run(name, func(t *testing.T) {
				script := s.rulesScript(t, c, name)
				script.Expect("^done$")
				script.Finish()
			})
		}
	})
}

func TestRulesWithoutQuorum(t *testing.T) {
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, 3, "")
			var scripts outageScripts
			for _, c := range []client{python, node} {
				scripts = append(scripts, s.rulesScript(t, c, "outage"))
			}
			scripts.next(t, "ready")
			for _, n := range s.nodes[1:] {
				n.Signal(signal)
			}
			scripts.send("offline")
			scripts.next(t, "stopped")
			for _, script := range scripts { // The bursts would delay the stops, and each other.
				script.Send("read")
				script.Expect("^done$")
				script.Finish()
			}
		})
	}
}

// Locks are released after anyio has canceled their users, as Starlette does when a browser disconnects.
func TestAnyio(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "")
	program := pythonWith(t, "--requirement", filepath.Join("testdata", "anyio", "requirements.txt"))
	cmd := exec.Command(program, filepath.Join("testdata", "anyio", "locks.py"))
	cmd.Env = append(cmd.Environ(), "MOSAIK_WEB_URL="+s.nodes[0].url, "MOSAIK_WEB_TOKEN="+token)
	proctest.MustRun(t, cmd)
}
