//go:build !linux

package p2p

import "net/netip"

// interfacesWithoutNetlink returns nil, because only Linux needs this fallback.
func interfacesWithoutNetlink() map[netip.Addr]string { return nil }
