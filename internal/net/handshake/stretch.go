package handshake

import (
	"runtime/debug"
	"runtime/metrics"

	"golang.org/x/crypto/argon2"
)

// StretchKey derives 32 bytes from a secret with single-threaded Argon2id (RFC 9106), using the given number of passes
// over kib KiB of memory. Callers should cache the result.
//
// If the heap is small, StretchKey returns the memory to the operating system. A program that allocates little would
// otherwise keep it for minutes, until two more garbage collections have run. A program with a large heap collects
// often, and a forced collection would cost more than it saves.
func StretchKey(secret, salt []byte, passes, kib uint32) [32]byte {
	k := [32]byte(argon2.IDKey(secret, salt, passes, kib, 1, 32))
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	if heap[0].Value.Uint64() < 8*uint64(kib)<<10 {
		debug.FreeOSMemory()
	}
	return k
}
