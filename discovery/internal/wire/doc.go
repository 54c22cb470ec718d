// Package wire defines the wire format of discovery: peer entries, heartbeats, departures, and the frames of the gossip
// and sync protocols.
//
// Signatures cover bytes, so every value has exactly one encoding. Integers are unsigned LEB128 varints in their
// shortest form, sets are strictly ascending, and trailing bytes are not allowed. Decoders reject all other input,
// allocate memory only in proportion to the input, and copy the bytes that they retain.
//
// # Layouts
//
// A frame is a four-byte big-endian length followed by a body. IDs have 32 bytes. Text and byte strings are
// length-prefixed.
//
//	entry      3  network[32] peer[32] name:text start:varint update:varint protocol:text
//	           n addresses:text…  n (tag[32] name:text)…  n (stream[32] name:text)…  n (group[32] name:text)…
//	           n (function[32] name:text)…  n (class[32] data:bytes)…
//	signed     length:varint entry signature[64]
//	heartbeat  peer[32] start:varint version:varint at:varint signature[64]
//	departure  peer[32] start:varint at:varint signature[64]
//	update     (1 signed | 2 heartbeat | 3 departure | 4 signed heartbeat) age:varint
//	group list n (group[32] name:text)…                         the whole response of discovery/groups/1, unframed
//
//	frames     1 greeting   isolated:bool clock:varint update   first frame of each side of a gossip link
//	           2 updates    n update…
//	           3 wants      n peer[32]…                         requests the entries for unmatched heartbeats
//	           4 keepalive                                      sent after 25 s idle; a link times out after 60 s
//	           5 open       salt[16] step:varint log2(buckets) hash[8]… update
//	           6 rows       n bucket:varint…  n (prefix[8] start:varint update:varint alive:varint departed:bool check[4] age:varint)…
//	           7 prefixes   n prefix[8]…  n prefix[8]…          requests entries, and heartbeats alone
//	           8 done
//	           9 neighbors  n peer[32]…                         they get the sender's heartbeats directly
//
// Signatures are Ed25519 (RFC 8032) over a domain separator, the network ID and the encoded value, so a signature is
// not valid for another kind of value or another network. The separators are mosaik/discovery/entry/1, …/beat/1 and
// …/depart/1, each followed by a zero byte. A heartbeat's version is the update field of the entry that it confirms.
// The age is the number of milliseconds since the heartbeat or update; the sender supplies it, and it is not signed.
//
// # Sync
//
//	initiator                          responder
//	open                      ──▶
//	                          ◀──      rows…, done
//	updates…, prefixes…, done ──▶
//	                          ◀──      updates…, done
//
// A bucket's hash is the XOR of the keyed BLAKE3 hashes of its rows. In a row, prefix identifies the peer, check is the
// first four bytes of the entry's signature, and alive is compared in steps of a third of PurgeAfter. Updates beyond 8
// MiB are sent in a further exchange.
//
// A new frame is sent only to peers whose protocol version has it. Any other change to these formats requires new protocol
// IDs, so that old and new nodes reject each other's streams instead of misinterpreting them.
package wire
