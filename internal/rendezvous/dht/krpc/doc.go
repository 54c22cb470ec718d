// Package krpc has the messages of the mainline DHT, the one that BitTorrent clients form, as values and as bytes. It
// follows BEP 5 (nodes and peers), BEP 32 (IPv6), BEP 43 (read-only nodes) and BEP 44 (signed items).
//
// It has no connections. Everything that it decodes may come from a stranger: it never panics, does not recurse, and
// allocates in proportion to the packet.
package krpc
