package p2p

import (
	"bytes"
	"errors"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func TestHelloEncoding(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := hello{
			versions:    transport.Versions{Min: rapid.Byte().Draw(t, "min"), Max: rapid.Byte().Draw(t, "max")},
			incarnation: transport.Incarnation(rapid.Int64Min(1).Draw(t, "incarnation")),
			dialSeq:     rapid.Uint64().Draw(t, "order"),
		}
		copy(m.network[:], rapid.SliceOfN(rapid.Byte(), id.Size, id.Size).Draw(t, "network"))
		copy(m.nonce[:], rapid.SliceOfN(rapid.Byte(), handshake.NonceSize, handshake.NonceSize).Draw(t, "nonce"))
		if back, err := decodeHello(m.encode()); err != nil || back != m {
			t.Fatalf("%+v decodes as %+v, %v", m, back, err)
		}
	})
}

// decodeHello accepts only valid encodings. It reports any other random or corrupted input as a protocol violation.
//
// defects: 63
func TestHelloFromBytes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := validHello(id.Of("net"))
		b := m.encode()
		if rapid.Bool().Draw(t, "arbitrary") {
			b = rapid.SliceOfN(rapid.Byte(), 0, 2*helloSize).Draw(t, "bytes")
		} else {
			b[rapid.IntRange(0, len(b)-1).Draw(t, "where")] = rapid.Byte().Draw(t, "what")
			b = b[:rapid.SampledFrom([]int{helloSize, helloSize - 1, 1}).Draw(t, "length")]
		}
		got, err := decodeHello(b)
		switch {
		case err == nil && !bytes.Equal(got.encode(), b):
			t.Errorf("%x decodes as %+v", b, got)
		case err != nil && !errors.Is(err, &link.CloseError{Code: link.CodeProtocolViolation}):
			t.Errorf("got %v", err)
		}
	})
}

// decodeProofs accepts exactly the valid encodings.
func TestProofsFromBytes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(0, (maxProofs+1)*handshake.ProofSize+1).Draw(t, "size")
		if rapid.Bool().Draw(t, "whole proofs") {
			n -= n % handshake.ProofSize
		}
		b := append([]byte{rapid.SampledFrom([]byte{frameProof, frameHello}).Draw(t, "kind")}, rapid.SliceOfN(rapid.Byte(), n, n).Draw(t, "bytes")...)
		proofs, err := decodeProofs(b)
		if valid := b[0] == frameProof && n > 0 && n%handshake.ProofSize == 0 && n/handshake.ProofSize <= maxProofs; valid != (err == nil) {
			t.Fatalf("%d bytes of kind %d: %v", n, b[0], err)
		}
		if err == nil && !bytes.Equal(encodeProofs(proofs), b) {
			t.Errorf("%x is re-encoded as %x", b, encodeProofs(proofs))
		}
	})
}
