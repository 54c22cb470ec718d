package fake_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/attest/fake"
)

// This example restricts a stream to consumers that attest to running a given program.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	net, err := mosaik.New(ctx, "shop", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	defer cancel() // Stop Keep before the node is closed.

	guest := fake.Guest{Program: "orders 1.4.2"}
	go attest.Keep(ctx, net, guest, time.Hour)

	proven, err := attest.Require(fake.NewVerifier(), attest.Accept(guest.Profile()))
	if err != nil {
		log.Fatal(err)
	}
	out, err := streams.Produce[string](net, streams.RequireTicket(proven))
	if err != nil {
		log.Fatal(err)
	}
	in, err := streams.Consume[string](net)
	if err != nil {
		log.Fatal(err)
	}

	// Send blocks until the consumer's ticket is accepted.
	if err := out.Send(ctx, "order 7"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(in.Recv(ctx))
	// Output: order 7 <nil>
}
