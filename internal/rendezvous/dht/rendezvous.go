package dht

import (
	"crypto/ed25519"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/handshake"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// slots is how many nodes that cannot be dialled directly can leave word at a rendezvous. One that is found is enough to
// learn of all others.
const slots = 4

// rendezvous is where the nodes of a network meet in the DHT. The same name and secret lead to the same place.
type rendezvous struct {
	target krpc.ID            // where nodes that can be dialled announce themselves
	key    ed25519.PrivateKey // signs what the others leave
}

// rendezvousOf returns the rendezvous of a network with a secret, or without one if that is empty. The nodes of the DHT see
// the target. From that the name of the network cannot be read, only guessed, and a guess of the secret costs as much as
// with a proof of it, see [handshake.KeyOf].
func rendezvousOf(network id.ID, secret string) rendezvous {
	if secret != "" {
		network = id.ID(handshake.KeyOf(secret, network))
	}
	target, seed := network.Derive([]byte("mainline peers")), network.Derive([]byte("mainline items"))
	return rendezvous{krpc.ID(target[:]), ed25519.NewKeyFromSeed(seed[:])}
}

// Place returns where nodes of a network with this secret, or without one if that is empty, announce themselves. It is for
// tests.
func Place(network id.ID, secret string) krpc.ID { return rendezvousOf(network, secret).target }

// salt tells the items of the slots apart.
func salt(slot int) []byte { return []byte{'0' + byte(slot)} }

func (r *rendezvous) slot(n int) krpc.ID {
	return krpc.TargetOf(r.key.Public().(ed25519.PublicKey), salt(n))
}
