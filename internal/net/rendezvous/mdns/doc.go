// Package mdns finds the other nodes of a network on the host's local links. It uses Multicast DNS (RFC 6762) with the
// records of DNS-Based Service Discovery (RFC 6763).
//
// A node queries for the service _TAG._sub._mosaik._tcp.local, and the nodes of its network respond with their
// identities and ports:
//
//	_TAG._sub._mosaik._tcp.local  PTR   TAG-4f3a…._mosaik._tcp.local
//	TAG-4f3a…._mosaik._tcp.local  SRV   4001 TAG-4f3a….local
//	TAG-4f3a…._mosaik._tcp.local  TXT   id=4f3a… tcp=4001 quic=4001
//	TAG-4f3a….local               A     10.0.0.5 (each address of the interface)
//
// For browsers such as avahi-browse, a node also responds to queries for each of these records, for _mosaik._tcp.local
// and for the list of service types.
//
// TAG is a hash of the network id and secret, and reveals neither; see tagOf. Responses are untrusted hints. A node
// verifies the identity at an address before it uses the address, and limits the work that each neighbor can cause.
//
// Several programs on a host share the mDNS port. On Linux, this package's sockets receive only multicast, so they
// never intercept unicast packets for Avahi or systemd-resolved.
package mdns
