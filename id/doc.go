// Package id defines the two identifiers of mosaik. An [ID] is a 32-byte digest that identifies a network, tag, stream
// or group. A [PeerID] is the Ed25519 public key that identifies a node.
//
// They are distinct types, so the compiler catches a mix-up. Both are formatted as 64 lower-case hexadecimal digits and
// have a ten-digit short form for logs and metric labels.
package id
