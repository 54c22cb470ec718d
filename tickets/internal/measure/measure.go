// Package measure computes the measurement registers of confidential VMs.
//
// Its tests are in the packages that import it.
package measure

import (
	"crypto/sha512"
	"slices"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// Registers replays an event log and returns the resulting registers. A register starts as zeros, and each event
// extends it: the new value is the digest of the old value and the event's digest.
func Registers(events []attest.Event) map[string]attest.Digest {
	registers := make(map[string]attest.Digest)
	for _, e := range events {
		before := registers[e.Register]
		if before == nil {
			before = make(attest.Digest, sha512.Size384)
		}
		registers[e.Register] = Digest(slices.Concat(before, e.Digest))
	}
	return registers
}

// Digest returns the SHA-384 digest of b, which is the hash that the hardware uses.
func Digest(b []byte) attest.Digest {
	d := sha512.Sum384(b)
	return d[:]
}
