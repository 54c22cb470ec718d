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

// An office issues a ticket for an hour, and only nodes with such a ticket may consume the stream. Errors are left out.
func Example() {
	ctx := context.Background()
	private, _ := jwt.GenerateKey("EdDSA") // or jwt.ParseKey of a file; only the office has it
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

	out.Send(ctx, "secret") // waits until the consumer is let in
	fmt.Println(in.Recv(ctx))
	// Output: secret <nil>
}
