package p2p

import (
	"net"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// noNetlinkEnv marks the child process that runs TestWithoutNetlink.
const noNetlinkEnv = "MOSAIK_P2P_TEST_NO_NETLINK"

// A process that may not use netlink publishes the same addresses as any other process.
func TestWithoutNetlink(t *testing.T) {
	if os.Getenv(noNetlinkEnv) == "" {
		t.Parallel()
		cmd := proctest.Self(noNetlinkEnv + "=1")
		cmd.Args = append(cmd.Args, "-test.run=^TestWithoutNetlink$")
		proctest.MustRun(t, cmd)
		return
	}
	known := interfaces()
	denyNetlink(t)
	if all, err := net.Interfaces(); err == nil {
		t.Fatalf("netlink still works: %v", all)
	}
	network := id.Random()
	onLAN := func(c *transport.Config) { c.Reach = transport.ReachLAN }
	h, from := openHost(t, network, "", onLAN), openHost(t, network, "", onLAN)
	addrs := h.Addr().Addrs
	if len(addrs) < 2 {
		t.Fatalf("addresses are %v", addrs)
	}
	for _, a := range addrs {
		if name, ok := known[mustParseIP(t, a)]; !ok || name != interfaces()[mustParseIP(t, a)] {
			t.Errorf("%s belongs to no interface in %v", a, known)
		}
	}
	connect(t, from, h)
}

// denyNetlink stops this process from opening netlink sockets, as systemd does for RestrictAddressFamilies.
func denyNetlink(t *testing.T) {
	t.Helper()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 0}, // system call number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_SOCKET, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 16}, // first argument
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.AF_NETLINK, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Skip("seccomp is not available: ", err)
	}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		t.Skip("seccomp is not available: ", errno)
	}
}
