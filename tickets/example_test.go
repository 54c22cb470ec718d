package tickets_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets"
)

// Office is a validator that accepts tickets signed by an office. All peers can read a ticket, so each ticket is bound
// to one peer on one network.
type Office struct{ Key ed25519.PublicKey }

func (Office) Class() id.ID       { return id.Of("office ticket v1") }
func (o Office) Signature() id.ID { return o.Class().Derive(o.Key) }

func (o Office) Validate(_ context.Context, data []byte, s tickets.Subject) (tickets.Expiration, error) {
	if !ed25519.Verify(o.Key, message(s.Network, s.Peer), data) {
		return tickets.Expiration{}, errors.New("not signed by the office")
	}
	return tickets.Expiration{}, nil // The ticket never expires.
}

// Issue signs a ticket with the office's private key.
func Issue(key ed25519.PrivateKey, network id.ID, peer id.PeerID) tickets.Ticket {
	return tickets.Ticket{Class: Office{}.Class(), Data: ed25519.Sign(key, message(network, peer))}
}

func message(network id.ID, peer id.PeerID) []byte {
	m := network.Derive([]byte("office ticket"), peer[:])
	return m[:]
}

// This example restricts a stream to consumers that have a ticket from the office. Groups accept the same validator
// through groups.RequireTicket.
func ExampleValidator() {
	ctx := context.Background()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		log.Fatal(err)
	}
	net, err := mosaik.New(ctx, "salaries", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()

	out, err := streams.Produce[string](net, streams.RequireTicket(Office{public}))
	if err != nil {
		log.Fatal(err)
	}
	in, err := streams.Consume[string](net)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("without a ticket:", out.TrySend("secret"))

	if err := net.Discovery().AddTicket(Issue(private, net.NetworkID(), net.ID())); err != nil {
		log.Fatal(err)
	}
	if err := out.Send(ctx, "secret"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(in.Recv(ctx))
	// Output:
	// without a ticket: streams: offline
	// secret <nil>
}
