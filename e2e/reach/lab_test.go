//go:build linux

package reach

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Timeouts.
const (
	// shortTimeout bounds steps that take a few seconds on an idle host. It leaves room for the tests that run in
	// parallel.
	shortTimeout = 30 * time.Second
	// recoveryTimeout is the time within which nodes must reconnect after a fault has cleared.
	recoveryTimeout = 30 * time.Second
	pollInterval    = 200 * time.Millisecond
)

// lab is a small internet. Its hosts have addresses from public ranges, because nodes treat private and reserved ranges
// differently. No interface connects the lab to another network.
type lab struct {
	t       *testing.T
	core    *host // routes between the public addresses
	uplinks int
	logs    string // directory for the logs of daemons
	members []*member
}

// newLab marks the test as parallel and returns an empty lab.
func newLab(t *testing.T) *lab {
	t.Helper()
	tier.Need(t, tier.Long, "the lab waits for minutes and needs libtorrent, miniupnpd and Avahi")
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	l := &lab{t: t, logs: t.ArtifactDir()}
	l.core = l.host("core")
	l.core.forwardPackets()
	// Packets for unknown addresses vanish, as they do on the internet.
	l.core.ip("route add blackhole 0.0.0.0/0", "route add blackhole ::/0")
	return l
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// await waits until a condition holds. After the timeout it logs the status of all members and fails the test.
func (l *lab) await(timeout time.Duration, what string, holds func() bool) {
	l.t.Helper()
	start := time.Now()
	for !holds() {
		if time.Since(start) > timeout {
			for _, m := range l.members {
				if m.running() {
					s := m.status()
					l.t.Logf("%s%s", s, s.Reach)
				}
			}
			l.t.Fatalf("timed out after %v waiting for: %s", timeout, what)
		}
		time.Sleep(pollInterval)
	}
	l.t.Logf("after %.1f s: %s", time.Since(start).Seconds(), what)
}

// consistently fails the test unless a condition holds for the whole duration.
func (l *lab) consistently(duration time.Duration, what string, holds func() bool) {
	l.t.Helper()
	for start := time.Now(); time.Since(start) < duration; time.Sleep(pollInterval) {
		if !holds() {
			l.t.Fatalf("no longer true after %.1f s: %s", time.Since(start).Seconds(), what)
		}
	}
}

// host is a network namespace with a home directory.
type host struct {
	*lab
	name string
	ns   *netlab.Namespace
	dir  string

	addr, addr6 string // set when the host is connected
	uplink      int    // number of the host's own link to the core; zero if it has none
}

// host returns a host that is not connected yet.
func (l *lab) host(name string) *host {
	l.t.Helper()
	ns, err := netlab.NewNamespace()
	l.must(err)
	l.t.Cleanup(ns.Close)
	h := &host{lab: l, name: name, ns: ns, dir: l.t.TempDir()}
	l.must(os.Chmod(h.dir, 0o700)) // The same-host registry requires it.
	return h
}

// wanLink describes a link to the core. The zero value is IPv4 without latency or loss.
type wanLink struct {
	delay time.Duration // in each direction
	loss  float64       // fraction of packets, in each direction; needs a delay
	ipv6  bool          // in addition to IPv4
}

// server returns a host with a public address.
func (l *lab) server(name string, via wanLink) *host {
	l.t.Helper()
	h := l.host(name)
	h.connect("eth0", via)
	return h
}

// connect links the host to the core and gives it a public address.
func (h *host) connect(device string, via wanLink) {
	h.t.Helper()
	h.uplinks++
	n := h.uplinks
	port := fmt.Sprint("line", n)
	h.uplink, h.addr = n, fmt.Sprintf("46.%d.0.2", n)
	if via.delay > 0 {
		slow, err := h.core.ns.ConnectSlow(port, h.ns, device, via.delay, via.loss)
		h.must(err)
		h.t.Cleanup(slow.Close)
	} else {
		h.must(h.core.ns.Connect(port, h.ns, device))
	}
	h.core.ip("addr add " + h.gateway() + "/24 dev " + port)
	h.ip("addr add "+h.addr+"/24 dev "+device, "route add default via "+h.gateway())
	if via.ipv6 {
		h.addr6 = fmt.Sprintf("2a0b:%d::2", n)
		h.core.ip(fmt.Sprintf("addr add 2a0b:%d::1/64 dev %s", n, port), fmt.Sprintf("route add 2a0b:%d:0:1::/64 via %s", n, h.addr6))
		h.ip("addr add "+h.addr6+"/64 dev "+device, fmt.Sprintf("route add ::/0 via 2a0b:%d::1", n))
	}
}

// gateway returns the core's address on the host's uplink.
func (h *host) gateway() string { return fmt.Sprintf("46.%d.0.1", h.uplink) }

// endpoint returns the host's IPv4 address with the default port of a node.
func (h *host) endpoint() string { return h.addr + ":4001" }

func (h *host) ip(commands ...string) {
	h.t.Helper()
	h.must(h.ns.IP(commands...))
}

func (h *host) forwardPackets() {
	h.t.Helper()
	h.must(h.ns.Sysctl("ipv4/ip_forward", "1"))
	h.must(h.ns.Sysctl("ipv6/conf/all/forwarding", "1"))
}

// nft loads nftables rules.
func (h *host) nft(rules string) {
	h.t.Helper()
	cmd := h.command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules + "\n")
	proctest.MustRun(h.t, cmd, h.enter())
}

// enableFirewall applies the default rules of ufw. They admit only responses, ICMP, and multicast for mDNS and UPnP.
func (h *host) enableFirewall() {
	h.t.Helper()
	h.nft(`table inet wall { chain input { type filter hook input priority 0; policy drop
		iifname lo accept; ct state established,related accept; meta l4proto { icmp, ipv6-icmp } accept
		ip daddr 224.0.0.251 udp dport 5353 accept; ip6 daddr ff02::fb udp dport 5353 accept
		ip daddr 239.255.255.250 udp dport 1900 accept; }; }`)
}

// command returns a command for this host. Nodes have reach internet unless the caller adds another setting. They
// may bootstrap alone, so that only discovery keeps them from doing so twice.
func (h *host) command(program string, args ...string) *exec.Cmd {
	h.t.Helper()
	cmd := exec.Command(tier.Tool(h.t, program), args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + h.dir, "MOSAIK_REGISTRY=" + h.dir,
		"MOSAIK_REACH=internet", "MOSAIK_OPEN=on", "MOSAIK_MEMBERS=1"}
	return cmd
}

// enter starts a process in the namespace of the host.
func (h *host) enter() proctest.Option { return proctest.Via(h.ns.Inside) }

// run runs a program that must succeed, and returns its output.
func (h *host) run(program string, args ...string) string {
	h.t.Helper()
	return proctest.MustRun(h.t, h.command(program, args...), h.enter())
}

// mosaik runs the command, and fails the test unless it exits with the code and prints all given strings. Line breaks
// in the output count as spaces. It returns the output.
func (h *host) mosaik(args string, code int, texts ...string) string {
	h.t.Helper()
	cmd := h.command("mosaik", strings.Fields(args)...)
	out, _ := proctest.Run(h.t, cmd, h.enter())
	h.t.Logf("%s$ mosaik %s\n%s", h.name, args, out)
	if got := cmd.ProcessState.ExitCode(); got != code {
		h.t.Errorf("mosaik %s: the exit code is %d, want %d", args, got, code)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			h.t.Errorf("mosaik %s: the output lacks %q", args, text)
		}
	}
	return out
}

// daemon is a process that runs until the test ends.
type daemon struct {
	*proctest.Process
	lab *lab
	log string // file with its standard error
}

// start starts a daemon. Its log is kept with the flag -artifacts.
func (h *host) start(name string, cmd *exec.Cmd) *daemon {
	h.t.Helper()
	log, err := os.CreateTemp(h.logs, h.name+"-"+name+"-*.log")
	h.must(err)
	defer log.Close()
	cmd.Stderr = log
	return &daemon{proctest.Start(h.t, cmd, h.enter()), h.lab, log.Name()}
}

// writeFile writes a file into the host's directory and returns its path.
func (h *host) writeFile(name, content string) string {
	h.t.Helper()
	path := filepath.Join(h.dir, name)
	h.must(os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (d *daemon) running() bool {
	select {
	case <-d.Exited():
		return false
	default:
		return true
	}
}

// logged returns the matches of a regular expression in the log.
func (d *daemon) logged(pattern string) []string {
	d.lab.t.Helper()
	text, err := os.ReadFile(d.log)
	d.lab.must(err)
	return regexp.MustCompile(pattern).FindAllString(string(text), -1)
}

// awaitLog waits until the log matches a regular expression.
func (d *daemon) awaitLog(pattern string) {
	d.lab.t.Helper()
	d.lab.await(proctest.Timeout, fmt.Sprintf("%s has %q", filepath.Base(d.log), pattern), func() bool {
		if !d.running() {
			d.lab.t.Fatalf("the process has exited:\n%s", strings.Join(d.logged(".+"), "\n"))
		}
		return len(d.logged(pattern)) > 0
	})
}
