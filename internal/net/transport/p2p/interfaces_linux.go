package p2p

import (
	"encoding/hex"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// interfacesWithoutNetlink is [interfaces] for processes that may not use netlink, as in a systemd unit with
// RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX. It finds all IPv6 addresses, but only one IPv4 address per
// interface.
func interfacesWithoutNetlink() map[netip.Addr]string {
	out := make(map[netip.Addr]string)
	six, _ := os.ReadFile("/proc/net/if_inet6") // proc_net(5): address, index, prefix, scope, flags, name
	for line := range strings.Lines(string(six)) {
		f := strings.Fields(line)
		if len(f) != 6 {
			continue
		}
		b, _ := hex.DecodeString(f[0])
		if ip, ok := netip.AddrFromSlice(b); ok {
			out[ip] = f[5]
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return out
	}
	defer unix.Close(fd)
	devices, _ := os.ReadFile("/proc/net/dev") // two header lines, then one line per interface that starts with "name:"
	for line := range strings.Lines(string(devices)) {
		name, _, ok := strings.Cut(strings.TrimSpace(line), ":")
		if !ok {
			continue
		}
		request, err := unix.NewIfreq(name)
		if err != nil || unix.IoctlIfreq(fd, unix.SIOCGIFADDR, request) != nil {
			continue
		}
		if b, err := request.Inet4Addr(); err == nil {
			ip, _ := netip.AddrFromSlice(b)
			out[ip] = name
		}
	}
	return out
}
