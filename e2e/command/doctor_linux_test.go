package command

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// doctor runs the shell commands in prepare and then "mosaik doctor", in a private mount namespace.
func (h *host) doctor(prepare string, args ...string) string {
	h.t.Helper()
	cmd := h.command("sh", append([]string{"-ec", prepare + "\nexec mosaik doctor \"$@\"", "sh"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	out, _ := proctest.Run(h.t, cmd, h.enter()) // The command fails if it finds a problem.
	return out
}

// mustRun runs a system command on the host, and fails the test if the command fails.
func (h *host) mustRun(name string, args ...string) {
	h.t.Helper()
	proctest.MustRun(h.t, h.command(name, args...), h.enter())
}

// TestDoctor injects real faults and checks that the doctor detects each fault and suggests a remedy.
func TestDoctor(t *testing.T) {
	t.Parallel()
	lanArgs := []string{"", "--reach", "lan"}
	for name, c := range map[string]struct {
		fault   func(t *testing.T, local, remote *host)
		prepare string   // shell commands that run before the doctor
		args    []string // THERE stands for the address of the other host
		want    []string // substrings of the output, in order
	}{
		"no fault": {nil, "", []string{"well", "--reach", "lan", "--peer", "THERE"},
			[]string{"ok       registry", "ok       reach: lan", "ok       interface eth0", "ok       port 4001: free", "ok       peer THERE: node ", "ok       nodes: 1 node responded"}},
		"low file descriptor limit": {nil, "ulimit -n 300", nil,
			[]string{"warning  file descriptors: the limit per process is 300\n", "-> Raise the limit"}},
		"registry accessible to other users": {nil, `mkdir -m 755 "$MOSAIK_REGISTRY"`, nil,
			[]string{"problem  registry", "open to other users", "-> Restrict the directory to its owner"}},
		"small MTU": {func(_ *testing.T, local, _ *host) { local.mustRun("ip", "link", "set", "eth0", "mtu", "1280") }, "", lanArgs[1:],
			[]string{"warning  interface eth0", "MTU of 1,280 bytes", "-> If the network allows it, raise the MTU to at least 1328: ip link set dev eth0 mtu 1500"}},
		"no network": {func(_ *testing.T, local, _ *host) { local.mustRun("ip", "link", "set", "eth0", "down") }, "", lanArgs[1:],
			[]string{"problem  interfaces: only loopback", "-> Connect this host"}},
		"no loopback": {func(_ *testing.T, local, _ *host) { local.mustRun("ip", "link", "set", "lo", "down") }, "", nil,
			[]string{"problem  interface lo: it is down", "-> Run as root: ip link set dev lo up"}},
		"port in use": {func(t *testing.T, local, _ *host) {
			err := local.net.Inside(local.i, func() error {
				l, err := net.Listen("tcp", ":4001")
				if err == nil {
					t.Cleanup(func() { l.Close() })
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}, "", lanArgs[1:], []string{"problem  port 4001: another program uses it (TCP)", "stop that program"}},
		"reach host": {nil, "", []string{"well", "--peer", "THERE"},
			[]string{"problem  reach: host", "-> Set MOSAIK_REACH=lan", "ok       peer THERE"}},
		"unresolvable name": {nil, `echo "nameserver 127.0.0.1" >resolv.conf; mount --bind resolv.conf /etc/resolv.conf`,
			[]string{"well", "--reach", "lan", "--peer", "db1.example"},
			[]string{"problem  peer db1.example: look up db1.example", "-> Check the spelling", "problem  nodes: no node of network \"well\"", "-> Solve the problems above"}},
		"nothing listens": {nil, "", []string{"well", "--reach", "lan", "--peer", "THERE:4007"},
			[]string{"problem  peer THERE:4007: nothing listens at THERE:4007", "-> Start the node at that address"}},
		"firewall blocks all traffic": {func(t *testing.T, local, remote *host) {
			if err := local.net.Block(local.i, remote.i); err != nil {
				t.Fatal(err)
			}
		}, "", []string{"well", "--reach", "lan", "--peer", "THERE"},
			[]string{"problem  peer THERE: no response from THERE:4001", "-> Check that the host"}},
		"firewall blocks UDP": {func(_ *testing.T, _, remote *host) {
			remote.mustRun("ip", "rule", "add", "prio", "10", "ipproto", "udp", "sport", "4001", "blackhole")
		}, "", []string{"well", "--reach", "lan", "--peer", "THERE"},
			[]string{"warning  peer THERE: node ", "over TCP, and not over UDP", "-> Open the UDP port", "ok       nodes: 1 node responded"}},
		"another secret": {nil, "", []string{"well", "--reach", "lan", "--peer", "THERE", "--secret", "the secret of another network"},
			[]string{"ok       peer THERE", "another network secret", "-> Set the same MOSAIK_SECRET"}},
		"members do not discover each other": {func(_ *testing.T, local, _ *host) {
			local.start("node", "apart", "--in-memory", "--reach", "lan", "--map", "stock", "--members", "2", "--log", "error")
		}, "", []string{"apart", "--reach", "lan"},
			[]string{"warning  finding peers by lan: no node on another host responds", "MOSAIK_SECRET", "UDP port 5353", "multicast",
				"problem  group map stock", "expected members", "-> Start the missing members"}},
		"port used by another network": {func(_ *testing.T, local, _ *host) { local.start("node", "first", "--reach", "lan", "--log", "error") },
			"", []string{"second", "--reach", "lan", "--wait", "100ms"},
			[]string{"warning  port 4001: node ", "in another network", "-> Give the node another port (--listen :4002)"}},
		"no DHT": {nil, "export MOSAIK_DHT_ROUTERS=THERE:6881", []string{"well", "--reach", "internet", "--peer", "THERE"},
			[]string{"ok       finding peers by lan: no node on another host responds; the configured", "warning  finding peers by dht: no DHT node responds", "-> Allow outbound UDP"}},
		"clock skew": {func(t *testing.T, _, remote *host) {
			proctest.Start(t, remote.command("skewed", "slow"), remote.enter()).Next()
		}, "", []string{"slow", "--reach", "lan", "--peer", "THERE"},
			[]string{"problem  clocks: ", "5m behind this host's", "-> Synchronize the clocks"}},
		"short secret": {nil, "", []string{"alone", "--secret", "guess", "--wait", "100ms"},
			[]string{"warning  secret: it has 5 characters", "-> Use a random secret", "problem  nodes: no node of network \"alone\"", "-> Check the name, and that a program of this user runs"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			two := hosts(t, 2)
			local, remote := two[0], two[1]
			if len(c.args) > 1 && c.args[0] == "well" {
				remote.start("node", "well", "--reach", "lan", "--log", "error")
			}
			if c.fault != nil {
				c.fault(t, local, remote)
			}
			expand := func(text string) string {
				return strings.ReplaceAll(text, "THERE", remote.net.Addr(remote.i))
			}
			args := make([]string, len(c.args))
			for i, a := range c.args {
				args[i] = expand(a)
			}
			out := local.doctor(expand(c.prepare), args...)
			rest := out
			for _, want := range c.want {
				_, after, found := strings.Cut(rest, expand(want))
				if !found {
					t.Fatalf("%q is missing or out of order:\n%s", expand(want), out)
				}
				rest = after
			}
			if failed := strings.Contains(out, "\nproblem "); failed != strings.Contains(out, " found\n") {
				t.Errorf("the summary does not match the reported problems:\n%s", out)
			}
		})
	}
}

// TestDoctorLANFirewall uses a firewall that passes Multicast DNS but blocks the only remote node. The doctor must
// report the problem even though a node on its own host responds.
func TestDoctorLANFirewall(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for dials to time out")
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	lan, err := netlab.NewSwitch(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(lan.Close)
	const local, remote = 0, 1
	err = errors.Join(lan.IP(local, "addr add 10.9.0.1/24 dev eth0"), lan.IP(remote, "addr add 10.9.0.2/24 dev eth0",
		// The wrong Ethernet address drops everything except multicast.
		"neigh add 10.9.0.1 lladdr 02:00:00:00:00:01 dev eth0"))
	if err != nil {
		t.Fatal(err)
	}
	registries := t.TempDir()
	start := func(i int, args ...string) *proctest.Process {
		cmd := exec.Command("mosaik", append(args, "orders", "--reach", "lan")...)
		cmd.Env = append(os.Environ(), "MOSAIK_SECRET=the secret of the orders", "MOSAIK_REGISTRY="+filepath.Join(registries, strconv.Itoa(i)))
		return proctest.Start(t, cmd, proctest.Via(func(start func() error) error { return lan.Inside(i, start) }))
	}
	start(remote, "node").Next()
	start(local, "node").Next()

	doctor := start(local, "doctor")
	doctor.Expect(`^problem +finding peers by lan: .* 10\.9\.0\.2:4001 does not respond`)
	doctor.Expect("-> .*[Ff]irewall")
	doctor.Expect("nodes: 1 node on this host responded, and none on another host")
	if code := doctor.ExitCode(); code != 1 {
		t.Errorf("the exit code is %d, want 1", code)
	}
	start(local, "status").Expect(`10\.9\.0\.2:4001`)
}

// TestDoctorJSON checks the output of --json.
func TestDoctorJSON(t *testing.T) {
	t.Parallel()
	var results []struct{ State, Check, Found, Remedy string }
	out, _, _ := strings.Cut(hosts(t, 1)[0].doctor("ulimit -n 300", "--json"), "\n]")
	if err := json.Unmarshal([]byte(out+"]"), &results); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if r := results[0]; r.State != "warning" || r.Check != "file descriptors" || r.Found == "" || r.Remedy == "" {
		t.Errorf("the first result is %+v", r)
	}
}
