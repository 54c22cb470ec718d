//go:build linux

package reach

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/mdns"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// avahi is an Avahi daemon with a private message bus.
type avahi struct {
	*host
	bus string // environment variable
}

func (h *host) avahi() *avahi {
	h.t.Helper()
	address := "unix:path=" + filepath.Join(h.dir, "bus")
	h.start("dbus", h.command("dbus-daemon", "--session", "--nofork", "--print-address", "--address="+address)).Next()
	a := &avahi{h, "DBUS_SYSTEM_BUS_ADDRESS=" + address}
	config := h.writeFile("avahi.conf", "[server]\nhost-name="+h.name+"\n")
	daemon := h.command("avahi-daemon", "--file="+config, "--no-drop-root", "--no-chroot", "--no-rlimits")
	// Each daemon needs its own /run for its pid file.
	cmd := h.command("sh", append([]string{"-ec", `mount -t tmpfs tmpfs /run; exec "$@"`, "sh"}, daemon.Args...)...)
	cmd.Env, cmd.SysProcAttr = append(cmd.Env, a.bus), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	h.start("avahi", cmd).awaitLog("Server startup complete")
	return a
}

// client runs a client program of Avahi and returns its output.
func (a *avahi) client(program string, args ...string) string {
	a.t.Helper()
	cmd := a.command(program, args...)
	cmd.Env = append(cmd.Env, a.bus)
	return proctest.MustRun(a.t, cmd, a.enter())
}

// service returns the DNS-SD service subtype under which the member announces itself.
func (m *member) service() string {
	m.lab.t.Helper()
	query, err := mdns.Query(m.status().Network)
	m.lab.must(err)
	name := query[12:] // after the DNS header
	return string(name[1:1+name[0]]) + "._sub._mosaik._tcp"
}

// Nodes share port 5353 with Avahi, whichever starts first. Both hosts have a bridge with Docker's default address.
func TestLANAvahi(t *testing.T) {
	l := newLab(t)
	r := l.router("router", routerConfig{})
	one, two := r.addHost("one"), r.addHost("two")
	for _, h := range []*host{one, two} {
		h.ip("link add docker0 up type bridge", "addr add 172.17.0.1/16 dev docker0",
			"link add veth0 type veth peer name veth1", "link set veth0 master docker0 up", "link set veth1 up")
	}
	browser := one.avahi()
	a, b := one.member(onLAN), two.member(onLAN)
	l.awaitConnected(shortTimeout, a, b)
	two.avahi()

	service := b.service()
	l.await(shortTimeout, "Avahi resolves the other node", func() bool {
		return strings.Contains(browser.client("avahi-browse", "-rtp", service), ";"+two.addr+";4001;")
	})
	if out := browser.client("avahi-resolve", "-4", "-n", "two.local"); !strings.Contains(out, two.addr) {
		t.Errorf("Avahi resolves the name of the other host to %q", out)
	}
	listed := func() bool {
		return strings.Contains(browser.client("avahi-browse", "-tp", service), b.id.String()[:8])
	}
	if !listed() {
		t.Error("Avahi does not list the other node by its id")
	}
	b.stop()
	l.await(10*time.Second, "Avahi forgets the stopped node", func() bool { return !listed() })
	l.awaitConnected(shortTimeout, a, two.member(onLAN))
}

// Nodes connect although one or both hosts have the default rules of ufw.
func TestLANFirewall(t *testing.T) {
	l := newLab(t)
	r := l.router("router", routerConfig{})
	one, two, open := r.addHost("one"), r.addHost("two"), r.addHost("open")
	one.enableFirewall()
	two.enableFirewall()
	a, c := one.member(onLAN, inNetwork("other")), open.member(onLAN, inNetwork("other"))
	l.awaitConnected(shortTimeout, a, c)
	a.stop()
	l.awaitConnected(shortTimeout, two.member(onLAN), one.member(onLAN))
}

// Nodes connect on a LAN without IPv4.
func TestLANWithoutIPv4(t *testing.T) {
	t.Parallel()
	for name, via := range map[string]wanLink{"IPv6": {ipv6: true}, "link-local": {}} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			r, one, two := l.router("router", routerConfig{link: via}), l.host("one"), l.host("two")
			r.attach(one, "eth0")
			r.attach(two, "eth0")
			l.awaitConnected(shortTimeout, one.member(onLAN), two.member(onLAN))
		})
	}
}

// A host with two interfaces connects to the nodes of both LANs, which cannot reach each other.
func TestLANTwoInterfaces(t *testing.T) {
	l := newLab(t)
	left, right := l.router("router1", routerConfig{}), l.router("router2", routerConfig{subnet: "10.1.0"})
	both, west, east := left.addHost("both"), left.addHost("west"), right.addHost("east")
	right.plug(both, "eth1")
	m, a, b := both.member(onLAN), west.member(onLAN), east.member(onLAN)
	l.awaitConnected(shortTimeout, m, a)
	l.awaitConnected(shortTimeout, m, b)
	west.mosaik("doctor lab --reach lan", 1, east.endpoint()+" does not respond", "no common network")
	west.mosaik("status lab --reach lan", 0, east.endpoint()+" does not respond")
}
