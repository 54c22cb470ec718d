package hostile

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
)

// conflictingEntry returns a signed copy of the peer entry b with the same version, in which text is replaced by other.
// Both strings must have the same length.
func conflictingEntry(b []byte, network id.ID, key ed25519.PrivateKey, text, other string) ([]byte, error) {
	// b holds the length, the entry and the signature.
	if bytes.Count(b, []byte(text)) != 1 || len(text) != len(other) {
		return nil, errors.New("string does not occur exactly once in the entry, or the replacement differs in length")
	}
	b = bytes.Replace(b, []byte(text), []byte(other), 1)
	signed := b[:len(b)-ed25519.SignatureSize]
	for signed[0] >= 0x80 { // the length is a uvarint
		signed = signed[1:]
	}
	message := append(append([]byte("mosaik/discovery/entry/1\x00"), network[:]...), signed[1:]...)
	copy(b[len(b)-ed25519.SignatureSize:], ed25519.Sign(key, message))
	return b, nil
}

// A node that signs different peer entries with the same version cannot split its peers. All peers converge on one
// entry, and none penalizes another for gossiping a different entry.
func TestEntrySignedTwice(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 4)
	net.DiscoverAll(t.Context())
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	liar := net.Add(mosaik.WithPrivateKey(key), mosaik.WithBootstrap(net.Node(0).Addr()))
	for round := range 5 {
		data := fmt.Sprintf("version all %d", round)
		must(t, liar.Discovery().ReplaceTicket(tickets.Ticket{Class: id.Of("opinion"), Data: []byte(data)}))
		e := node.Of(liar).Agent.MarshalEntry()
		for i, other := range []string{"version one", "version two"} {
			conflicting, err := conflictingEntry(e, liar.NetworkID(), key, "version all", other)
			must(t, err)
			must(t, node.Of(net.Node(i)).Agent.ApplyEntry(conflicting))
		}
		net.WaitUntil("all nodes have the same entry", func() error {
			var first []byte
			for i := range 4 {
				p, known := net.Node(i).Discovery().Catalog().Get(liar.ID())
				all := p.Tickets()
				if !known || len(all) != 1 || !bytes.HasSuffix(all[0].Data, []byte(fmt.Sprint(round))) {
					return fmt.Errorf("node %d does not have the entry of round %d", i, round)
				}
				if first == nil {
					first = all[0].Data
				}
				if !bytes.Equal(first, all[0].Data) {
					return fmt.Errorf("node 0 has %q, but node %d has %q", first, i, all[0].Data)
				}
			}
			return nil
		})
	}
	for i := range 4 {
		if r := net.Node(i).Discovery().Status().Refused; r["signature"]+r["violation"]+r["banned"] > 0 {
			t.Errorf("node %d penalized its peers: %v", i, r)
		}
	}
	net.DiscoverAll(t.Context())
}
