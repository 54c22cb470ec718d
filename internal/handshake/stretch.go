package handshake

import (
	"runtime/debug"
	"runtime/metrics"

	"golang.org/x/crypto/argon2"
)

// StretchKey derives 32 bytes from a secret by Argon2id (RFC 9106) on one thread, in so many passes over so much memory.
// Callers keep the result.
//
// The operating system has the memory back when StretchKey returns: a small program, which allocates little, would keep it for
// minutes, until the second collection from now. A program with a larger heap collects often, and a collection of its
// own would cost more than the memory is worth.
func StretchKey(secret, salt []byte, passes, kib uint32) [32]byte {
	k := [32]byte(argon2.IDKey(secret, salt, passes, kib, 1, 32))
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	if metrics.Read(heap); heap[0].Value.Uint64() < 8*uint64(kib)<<10 {
		debug.FreeOSMemory()
	}
	return k
}
