package groups_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Desk is a state machine for a reservation that expires. All members agree on the command at which it has expired.
type Desk struct {
	holder string
	until  time.Time
}

func NewDesk() *Desk { return new(Desk) }

func (*Desk) Signature() id.ID { return id.Of("example desk v1") }

// Apply reserves the desk for a minute if it is free, and returns the current holder.
func (d *Desk) Apply(ctx groups.ApplyContext, name string) string {
	if !ctx.Time.Before(d.until) {
		d.holder, d.until = name, ctx.Time.Add(time.Minute)
	}
	return d.holder
}

func (d *Desk) Query(now time.Time) string {
	if now.Before(d.until) {
		return d.holder
	}
	return "free"
}

// A state machine must not read a clock. It uses the group's time instead, which is the same on all members.
func ExampleGroup_Time() {
	ctx := context.Background()
	net, err := mosaik.New(ctx, "office", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	desk, err := groups.Join(net, groups.KeyFrom("a long secret"), NewDesk, fastBootstrap)
	if err != nil {
		log.Fatal(err)
	}
	for _, name := range []string{"Ada", "Grace"} {
		res, err := desk.Execute(ctx, name)
		fmt.Println(name, "asks:", res.Value, "has the desk", err)
	}
	for _, later := range []time.Duration{0, time.Hour} {
		res, err := desk.Query(ctx, desk.Time().Add(later), groups.Weak)
		fmt.Println(later, "from now:", res.Value, err)
	}
	// Output:
	// Ada asks: Ada has the desk <nil>
	// Grace asks: Ada has the desk <nil>
	// 0s from now: Ada <nil>
	// 1h0m0s from now: free <nil>
}
