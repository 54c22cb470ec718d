package codec

import (
	"encoding/binary"
	"hash/crc64"
	"slices"
)

// cycleRounds is the number of pointers that the hash of an object in a cycle follows. Each round reads those objects again. One
// suffices to compare the order of distinct elements.
const cycleRounds = 3

// digest returns a hash of the state that depends neither on time zones, nor on whether equal values share an object, nor on the
// differences between versions of the type that [State] lists. It has 64 bits, because it only has to find mistakes.
//
// An object without a cycle is hashed with all that it leads to. The others are hashed with their neighborhood, and the digest
// includes each of their hashes once, however many copies have it.
func (f *frozen) digest() []byte {
	d := digester{hashes: make([]uint64, len(f.objects))}
	hashObject := func(i uint32) uint64 {
		encoded, _ := f.object(int(i))
		d.reader = *linkedReader(encoded)
		return d.hash(f.objects[i].shape)
	}
	finite, infinite := f.sortObjects()
	for _, i := range finite {
		d.hashes[i] = hashObject(i)
	}
	round := make([]uint64, len(infinite))
	for range cycleRounds {
		for k, i := range infinite {
			round[k] = hashObject(i)
		}
		for k, i := range infinite {
			d.hashes[i] = round[k]
		}
	}
	slices.Sort(round)
	sum := d.hashes[0]
	for _, h := range slices.Compact(round) {
		sum = mix(sum, h)
	}
	return binary.BigEndian.AppendUint64(nil, sum)
}

// digester hashes the objects of a frozen state. This process has encoded them, so no read fails.
type digester struct {
	reader
	hashes []uint64 // by object
}

var crcTable = crc64.MakeTable(crc64.ECMA)

// hash returns the hash of the next value, which is zero for a zero value.
func (d *digester) hash(s *shape) (sum uint64) {
	switch {
	case s.isInteger():
		n, _ := d.readNumber(s.kind)
		return n.bits
	case s.kind == kTime:
		if t, _, _ := d.readZonedTime(); !t.IsZero() {
			return mix(uint64(t.Unix()), uint64(t.Nanosecond()))
		}
	case s.kind == kStruct:
		for _, f := range s.fields {
			if h := d.hash(f.shape); h != 0 {
				sum += mix(crc64.Checksum([]byte(f.name), crcTable), h)
			}
		}
	case s.kind == kArray:
		return d.hashElems(s.elem, s.len)
	case s.kind == kSlice:
		if n, _ := d.readCount(s.elem.min); n > 0 {
			return mix(uint64(n), d.hashElems(s.elem, n))
		}
	case s.kind == kMap:
		n, _ := d.readMapLen(s)
		for range n {
			sum += mix(d.hash(s.key), d.hash(s.elem))
		}
	case s.kind == kOption:
		if l, _ := d.readLink(); l != linkNil {
			return mix(1, d.hashLinked(s.elem, l))
		}
	case s.kind == kUnion:
		switch c, l, _ := d.readLinkedMember(s); l {
		case linkNilInterface:
		case linkNil:
			return ^uint64(c.tag)
		default:
			return mix(uint64(c.tag), d.hashLinked(c.payload, l))
		}
	default:
		start := d.pos
		if zero, _ := d.skip(s, 0); !zero {
			return mix(1, crc64.Checksum(d.buf[start:d.pos], crcTable))
		}
	}
	return sum
}

func (d *digester) hashLinked(s *shape, l link) uint64 {
	if object, ok := l.object(); ok {
		return d.hashes[object]
	}
	return d.hash(s)
}

func (d *digester) hashElems(elem *shape, n int) (sum uint64) {
	for i := 0; i < n && elem.min > 0; i++ {
		if h := d.hash(elem); h != 0 {
			sum += mix(uint64(i), h)
		}
	}
	return sum
}

// mix combines two hashes into one that is not zero, with the finalizer of SplitMix64.
func mix(a, b uint64) uint64 {
	scramble := func(x uint64) uint64 {
		x += 0x9e3779b97f4a7c15
		x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>27) * 0x94d049bb133111eb
		return x ^ x>>31
	}
	return max(scramble(scramble(a)^b), 1)
}
