package krpc

import (
	"crypto/ed25519"
	"crypto/sha1"
	"slices"
)

// Limits of an item, which nodes enforce.
const (
	MaxValue = 1000 // bytes, as written in the packet
	MaxSalt  = 64
)

// Item is something that nodes keep for the holder of the key. A higher sequence number replaces a lower one.
type Item struct {
	Key       [ed25519.PublicKeySize]byte
	Salt      []byte // tells the items of one key apart; nodes do not repeat it in answers
	Seq       int64
	Value     []byte // bencoded
	Signature [ed25519.SignatureSize]byte
}

// NewItem signs data, which is a string of bytes.
func NewItem(key ed25519.PrivateKey, salt, data []byte, seq int64) *Item {
	i := &Item{Salt: salt, Seq: seq, Value: appendText(nil, data)}
	copy(i.Key[:], key.Public().(ed25519.PublicKey))
	copy(i.Signature[:], ed25519.Sign(key, i.signed()))
	return i
}

// TargetOf returns where the item of a key with this salt is kept.
func TargetOf(key ed25519.PublicKey, salt []byte) ID { return sha1.Sum(slices.Concat(key, salt)) }

// Data returns the string of bytes in the item, or nil if it is something else.
func (i *Item) Data() []byte { return text(i.Value) }

// Valid reports whether the holder of the key has signed the item with its salt.
func (i *Item) Valid() bool {
	return len(i.Value) <= MaxValue && len(i.Salt) <= MaxSalt && ed25519.Verify(i.Key[:], i.signed(), i.Signature[:])
}

// signed returns what the signature is over: the parts as they are in a dictionary, without its ends.
func (i *Item) signed() (b []byte) {
	if len(i.Salt) > 0 {
		b = appendText(appendText(b, "salt"), i.Salt)
	}
	b = appendNumber(appendText(b, "seq"), i.Seq)
	return append(appendText(b, "v"), i.Value...)
}

// itemParts says which parts of an item a message has.
type itemParts byte

const (
	hasKey itemParts = 1 << iota
	hasSeq
	hasSignature
	hasValue

	allParts = hasKey | hasSeq | hasSignature | hasValue
)

// read takes one entry of a message, and returns which part of the item it is, or 0.
func (i *Item) read(key string, v []byte) itemParts {
	switch b := text(v); key {
	case "k":
		if len(b) == len(i.Key) {
			copy(i.Key[:], b)
			return hasKey
		}
	case "salt":
		i.Salt = b
	case "seq":
		n, ok := number(v)
		if i.Seq = n; ok {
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
