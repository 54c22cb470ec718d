package command

import (
	"slices"
	"strings"
	"testing"
)

// TestLANNeedsSecret checks that no default and no missing file lets another host write with only the network's name.
func TestLANNeedsSecret(t *testing.T) {
	t.Parallel()
	all := hosts(t, 2)
	server, other := all[0], all[1]
	fails := func(h *host, setting, want string, args ...string) {
		t.Helper()
		with := *h
		with.env = append(h.env[:len(h.env):len(h.env)], "MOSAIK_OPEN=", setting)
		if out, err := with.run(args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s mosaik %s: got %v, want an error with %q:\n%s", setting, strings.Join(args, " "), err, want, out)
		}
	}
	node := []string{"node", "shop", "--in-memory", "--reach", "lan", "--members", "1", "--map", "stock", "--log", "error"}
	put := []string{"map", "put", "shop", "stock", "apples", "0", "--peer", server.net.Addr(0), "--wait", "2s"}
	fails(server, "MOSAIK_OPEN=off", "needs a secret", node...)
	fails(server, "MOSAIK_SECRET=x", "needs at least 16 characters", node...)
	fails(server, "MOSAIK_SECRET=", "is set but empty", node...)
	fails(server, "MOSAIK_SECRET=", "is set but empty", "node", "shop")

	server.env = append(server.env, "MOSAIK_SECRET=the secret of the shop") // It overrides MOSAIK_OPEN=on.
	server.start(node...)
	if out, err := server.run("map", "put", "shop", "stock", "apples", "12"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	fails(other, "MOSAIK_OPEN=off", "needs a secret", put...)
	fails(other, "MOSAIK_OPEN=on", "secret", put...)
	other.env = append(other.env, "MOSAIK_SECRET=the secret of the shop")
	if out, err := other.run("map", "get", "shop", "stock", "apples", "--peer", server.net.Addr(0)); err != nil || !strings.Contains(out, "12") {
		t.Errorf("with the secret: %v\n%s", err, out)
	}
}

// TestForgottenSecret checks that each command beside a healthy node with the reach lan says that it lacks the secret.
func TestForgottenSecret(t *testing.T) {
	t.Parallel()
	server := hosts(t, 1)[0]
	server.env = append(server.env, "MOSAIK_OPEN=off")
	forgetful, short := *server, *server
	short.env = slices.Concat(server.env, []string{"MOSAIK_SECRET=short"})
	server.env = slices.Concat(server.env, []string{"MOSAIK_SECRET=the secret of the shop", "MOSAIK_FORMER_SECRET=short"})
	server.start("node", "shop", "--in-memory", "--reach", "lan", "--members", "1", "--map", "stock", "--lock", "nightly", "--log", "error")
	if out, err := server.run("map", "put", "shop", "stock", "apples", "12"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	fails := func(h *host, line, cause string) {
		out, err := h.run(strings.Fields(line)...)
		out = strings.Join(strings.Fields(out), " ") // Long lines are wrapped.
		misleads := func(text string) bool { return strings.Contains(out, text) }
		if err == nil || !strings.Contains(out, cause) || slices.ContainsFunc([]string{"does not respond", "ok secret", "terminate it"}, misleads) {
			t.Errorf("mosaik %s: got %v, want an error with %q:\n%s", line, err, cause, out)
		}
	}
	// The commands run one at a time, because those without a secret would find each other.
	for _, line := range []string{
		"status shop --wait 1s", "doctor shop --wait 1s", "backup shop copy",
		"map get shop stock apples --wait 1s", "lock shop nightly --wait 1s -- true",
	} {
		fails(&forgetful, line, "has no network secret")
	}
	fails(&short, "status shop --wait 1s", "fewer than 16 characters")
	fails(&short, "backup shop copy", "fewer than 16 characters")
}
