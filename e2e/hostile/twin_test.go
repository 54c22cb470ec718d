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

// twinOf returns another entry with the version of a signed one: in it, the text is replaced by one of equal length.
func twinOf(b []byte, network id.ID, key ed25519.PrivateKey, text, other string) ([]byte, error) {
	// b holds the length, the entry and the signature.
	if bytes.Count(b, []byte(text)) != 1 || len(text) != len(other) {
		return nil, errors.New("the text is not in the entry, or has another length")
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

// A node that tells its peers two different things as one version of its entry does not keep them apart: all come to
// believe the same, and none blames another for what it passes on.
func TestEntrySignedTwice(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 4)
	net.DiscoverAll(t.Context())
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	liar := net.Add(mosaik.WithPrivateKey(key), mosaik.WithBootstrap(net.Node(0).Addr()))
	for round := range 5 {
		said := fmt.Sprintf("said to all %d", round)
		must(t, liar.Discovery().ReplaceTicket(tickets.Ticket{Class: id.Of("opinion"), Data: []byte(said)}))
		e := node.Of(liar).Agent.MarshalEntry()
		for i, other := range []string{"said to one", "said to two"} {
			twin, err := twinOf(e, liar.NetworkID(), key, "said to all", other)
			must(t, err)
			must(t, node.Of(net.Node(i)).Agent.ApplyEntry(twin))
		}
		net.WaitUntil("all believe the same", func() error {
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
					return fmt.Errorf("node 0 believes %q, and node %d %q", first, i, all[0].Data)
				}
			}
			return nil
		})
	}
	for i := range 4 {
		if r := net.Node(i).Discovery().Status().Refused; r["signature"]+r["violation"]+r["banned"] > 0 {
			t.Errorf("node %d blames others: %v", i, r)
		}
	}
	net.DiscoverAll(t.Context())
}
