package p2p

import (
	"net"
	"net/netip"
)

// interfaces maps each local IP address to the name of its interface. The map is empty if the system does not provide
// this information.
func interfaces() map[netip.Addr]string {
	all, err := net.Interfaces()
	if err != nil {
		return interfacesWithoutNetlink()
	}
	out := make(map[netip.Addr]string)
	for _, i := range all {
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				out[p.Addr().Unmap()] = i.Name
			}
		}
	}
	return out
}
