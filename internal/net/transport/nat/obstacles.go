package nat

import (
	"net/netip"
	"slices"
)

// punchObstacles infers what prevents hole punching at a host that listens on the given ports. It ignores peers on the
// host's private network.
//
// A NAT counts as symmetric if it has changed the UDP port for every peer, and no two peers observe the same endpoint.
// With a single peer this is a guess, because other NATs also change a port that is already in use.
func (obs observations) punchObstacles(listen []Port) (symmetricNAT, onlyTCP bool) {
	var tcp, udp bool
	var translated []netip.AddrPort
	for _, o := range obs {
		switch {
		case o.local && ScopeOf(o.ip) != ScopePublic:
		case !o.udp.IsValid():
			tcp = true
		case o.local:
			udp = true
		case slices.Contains(listen, Port{UDP: true, Number: o.udp.Port()}), slices.Contains(translated, o.udp):
			return false, false
		default:
			udp = true
			translated = append(translated, o.udp)
		}
	}
	return len(translated) > 0, tcp && !udp
}
