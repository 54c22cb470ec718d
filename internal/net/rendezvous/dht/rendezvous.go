package dht

import (
	"crypto/ed25519"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// numSlots is the number of relay records that a rendezvous holds. One reachable node is enough to learn of all others.
const numSlots = 4

// rendezvous is the location in the DHT at which the nodes of a network meet. It depends only on the network id and
// secret.
type rendezvous struct {
	target krpc.ID            // the info hash under which dialable nodes announce themselves
	key    ed25519.PrivateKey // signs the relay records
}

// rendezvousOf returns the rendezvous of a network. An empty secret means that the network has none. DHT nodes see the
// target, but can only guess the network name from it. Testing a guess of the secret is as expensive as testing it
// against a handshake proof; see [handshake.KeyOf].
func rendezvousOf(network id.ID, secret string) rendezvous {
	if secret != "" {
		network = id.ID(handshake.KeyOf(secret, network))
	}
	target, seed := network.Derive([]byte("mainline peers")), network.Derive([]byte("mainline items"))
	return rendezvous{krpc.ID(target[:]), ed25519.NewKeyFromSeed(seed[:])}
}

// Target returns the info hash under which the nodes of a network announce themselves. An empty secret means that the
// network has none. Target is intended for tests.
func Target(network id.ID, secret string) krpc.ID { return rendezvousOf(network, secret).target }

// salt returns the BEP 44 salt of a slot.
func salt(slot int) []byte { return []byte{'0' + byte(slot)} }

func (r *rendezvous) slot(n int) krpc.ID {
	return krpc.TargetOf(r.key.Public().(ed25519.PublicKey), salt(n))
}
