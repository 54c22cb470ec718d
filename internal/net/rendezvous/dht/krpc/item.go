package krpc

import (
	"crypto/ed25519"
	"crypto/sha1"
	"slices"
)

// Size limits that DHT nodes enforce on an item, in bytes.
const (
	MaxValue = 1000 // after bencoding
	MaxSalt  = 64
)

// Item is a mutable item of BEP 44: a signed value that DHT nodes store under a public key. An item with a higher
// sequence number replaces one with a lower number.
type Item struct {
	Key       [ed25519.PublicKeySize]byte
	Salt      []byte // distinguishes items with the same key; omitted in responses
	Seq       int64
	Value     []byte // bencoded
	Signature [ed25519.SignatureSize]byte
}

// NewItem returns a signed item whose value is the byte string data.
func NewItem(key ed25519.PrivateKey, salt, data []byte, seq int64) *Item {
	i := &Item{Salt: salt, Seq: seq, Value: appendString(nil, data)}
	copy(i.Key[:], key.Public().(ed25519.PublicKey))
	copy(i.Signature[:], ed25519.Sign(key, i.signed()))
	return i
}

// TargetOf returns the target under which the item with the given key and salt is stored.
func TargetOf(key ed25519.PublicKey, salt []byte) ID { return sha1.Sum(slices.Concat(key, salt)) }

// Data returns the item's value if it is a byte string, and nil otherwise.
func (i *Item) Data() []byte { return parseString(i.Value) }

// Valid reports whether the item is within the size limits and has a valid signature.
func (i *Item) Valid() bool {
	return len(i.Value) <= MaxValue && len(i.Salt) <= MaxSalt && ed25519.Verify(i.Key[:], i.signed(), i.Signature[:])
}

// signed returns the bytes that the signature covers: the salt, sequence number and value, encoded as dictionary
// entries.
func (i *Item) signed() (b []byte) {
	if len(i.Salt) > 0 {
		b = appendString(appendString(b, "salt"), i.Salt)
	}
	b = appendInt(appendString(b, "seq"), i.Seq)
	return append(appendString(b, "v"), i.Value...)
}

// itemParts is the set of item fields that a message contains.
type itemParts byte

const (
	hasKey itemParts = 1 << iota
	hasSeq
	hasSignature
	hasValue

	allParts = hasKey | hasSeq | hasSignature | hasValue
)

// read decodes one dictionary entry into i. It returns the required field that the entry provides, or 0.
func (i *Item) read(key string, v []byte) itemParts {
	switch b := parseString(v); key {
	case "k":
		if len(b) == len(i.Key) {
			copy(i.Key[:], b)
			return hasKey
		}
	case "salt":
		i.Salt = b
	case "seq":
		n, ok := parseInt(v)
		i.Seq = n
		if ok {
			return hasSeq
		}
	case "sig":
		if len(b) == len(i.Signature) {
			copy(i.Signature[:], b)
			return hasSignature
		}
	case "v":
		i.Value = v
		return hasValue
	}
	return 0
}
