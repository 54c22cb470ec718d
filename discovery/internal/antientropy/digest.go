// Package antientropy finds the differences between two catalogs, with little traffic if the differences are small.
//
// Both sides partition their items by peer ID into the same number of buckets, and hash each bucket. The initiator
// sends its hashes. The responder replies with the rows (versions without content) of the buckets that differ. The
// initiator then knows what to send and what to request. A bucket's hash is the XOR of the keyed hashes of its rows, so
// it does not depend on their order. Each exchange uses a new key, so a peer cannot craft rows that cancel out.
//
// This amounts to comparing one level of a Merkle tree. It refines the checksum comparison in Demers et al., "Epidemic
// algorithms for replicated database maintenance" (1987), §1.3: with buckets, a single difference does not require a
// full transfer.
package antientropy

import (
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Item is one catalog row together with the full ID of its peer.
type Item struct {
	Peer id.PeerID
	wire.Row
}

// ItemOf returns the item for an update, which must contain an entry or a departure.
func ItemOf(u wire.Update) Item {
	it := Item{Peer: u.Peer(), Prefix: wire.PrefixOf(u.Peer()), Start: u.Start(), Age: u.Age}
	if u.Departure != nil {
		it.Departed = true
		it.LastAlive = u.Departure.At
		return it
	}
	it.Update = u.Entry.Entry.Update
	it.LastAlive = it.Update
	if u.Heartbeat != nil {
		it.LastAlive = max(it.LastAlive, u.Heartbeat.At)
	}
	it.Check = binary.BigEndian.Uint32(u.Entry.Sig[:])
	return it
}

// Buckets returns the number of buckets for n items: a power of two that gives about eight items per bucket.
func Buckets(n int) int {
	want := max(16, n/8)
	return min(wire.MaxBuckets, 1<<bits.Len(uint(want-1)))
}

// bucket returns the bucket of a prefix. The number of buckets n must be a power of two.
func bucket(p wire.Prefix, n int) uint32 {
	return binary.BigEndian.Uint32(p[:]) & uint32(n-1)
}

// Digests returns the hashes of n buckets.
func Digests(items []Item, salt wire.Salt, step int64, n int) []uint64 {
	out := make([]uint64, n)
	var key [32]byte
	copy(key[:], salt[:])
	h, err := blake3.NewKeyed(key[:])
	if err != nil {
		panic("antientropy: " + err.Error()) // unreachable: the key has the right length
	}
	var buf [id.Size + 3*8 + 1 + 4]byte
	var sum [32]byte
	for i := range items {
		it := &items[i]
		b := append(buf[:0], it.Peer[:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(it.Start))
		b = binary.BigEndian.AppendUint64(b, uint64(it.Update))
		b = binary.BigEndian.AppendUint64(b, uint64(aliveStep(&it.Row, step)))
		b = append(b, byte(rank(&it.Row)))
		b = binary.BigEndian.AppendUint32(b, it.Check)
		h.Reset()
		h.Write(b)
		h.Sum(sum[:0])
		out[bucket(it.Prefix, n)] ^= binary.BigEndian.Uint64(sum[:8])
	}
	return out
}

// aliveStep returns a row's heartbeat time in units of step. It returns zero for a departure, whose time is irrelevant.
func aliveStep(r *wire.Row, step int64) int64 {
	if r.Departed {
		return 0
	}
	return r.LastAlive / step
}

func rank(r *wire.Row) int {
	if r.Departed {
		return 1
	}
	return 0
}

// Differing returns the indexes of the buckets whose hashes differ, in ascending order.
func Differing(a, b []uint64) []uint32 {
	var out []uint32
	for i := range a {
		if a[i] != b[i] {
			out = append(out, uint32(i))
		}
	}
	return out
}

// OnlyBucketOf reports whether the digests show that all buckets are empty, except possibly the bucket of one peer.
func OnlyBucketOf(p id.PeerID, digests []uint64) bool {
	own := bucket(wire.PrefixOf(p), len(digests))
	for i, digest := range digests {
		if digest != 0 && uint32(i) != own {
			return false
		}
	}
	return true
}
