package jwt_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// This example issues a ticket for one hour, and restricts a stream to consumers with such a ticket. Most error
// handling is omitted.
func Example() {
	ctx := context.Background()
	private, _ := jwt.GenerateKey("EdDSA") // Or load a key with jwt.ParseKey. Only the issuer has it.
	public, _ := private.Public()
	net, err := mosaik.New(ctx, "salaries", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()

	valid, _ := jwt.NewValidator(jwt.Keys(public), jwt.Issuer("office"), jwt.Audience("salaries"))
	out, _ := streams.Produce[string](net, streams.RequireTicket(valid))
	in, _ := streams.Consume[string](net)

	office, _ := jwt.NewIssuer(private, jwt.Issuer("office"), jwt.Audience("salaries"))
	ticket, _ := office.Issue(net.ID(), time.Hour)
	net.Discovery().AddTicket(ticket)

	out.Send(ctx, "secret") // Send blocks until the consumer is accepted.
	fmt.Println(in.Recv(ctx))
	// Output: secret <nil>
}
