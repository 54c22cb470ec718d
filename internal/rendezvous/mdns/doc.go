// Package mdns finds the other nodes of a network on the machine's links, by Multicast DNS (RFC 6762) with the records of
// DNS-Based Service Discovery (RFC 6763).
//
// A node asks for the service _TAG._sub._mosaik._tcp.local, and the nodes of the network answer with their identities and
// ports:
//
//	_TAG._sub._mosaik._tcp.local  PTR   TAG-4f3a…._mosaik._tcp.local
//	TAG-4f3a…._mosaik._tcp.local  SRV   4001 TAG-4f3a….local
//	TAG-4f3a…._mosaik._tcp.local  TXT   id=4f3a… tcp=4001 quic=4001
//	TAG-4f3a….local               A     10.0.0.5, those of the interface to this link
//
// For browsers such as avahi-browse, a node also responds to queries for each of these records, for _mosaik._tcp.local and
// for the list of service types.
//
// TAG comes from the network's id and secret, see tagOf: it tells strangers neither. What neighbours say is a hint. A
// node asks who is at the address before it makes use of one, and limits what each neighbour can make it do.
//
// Several programs of a machine share the port of Multicast DNS. On Linux the sockets here take nothing but multicast, so
// that they never get the unicast packets that are for Avahi or systemd-resolved.
package mdns
