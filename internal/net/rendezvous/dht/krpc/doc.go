// Package krpc encodes and decodes the messages of BitTorrent's mainline DHT. It follows BEP 5 (nodes and peers), BEP
// 32 (IPv6), BEP 43 (read-only nodes) and BEP 44 (signed items).
//
// The package does no I/O. The decoder treats all input as untrusted: it never panics, does not recurse, and allocates
// in proportion to the size of the packet.
package krpc
