package main

import (
	"context"
	"errors"
	"flag"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

var opensBook = flag.Bool("book", false, "join a group whose state has shared pointers and time zones")

type order struct {
	ID     int
	Placed time.Time
}

// book has each order in a map and in a list. Orders never change, so it also works after a restore has copied them.
type book struct {
	groups.Snapshots
	state struct {
		ByID  map[int]*order
		Queue []*order
	}
}

func newBook() *book {
	b := new(book)
	b.state.ByID = map[int]*order{}
	b.Snapshots = groups.SnapshotsOf(&b.state)
	return b
}

func (*book) Signature() id.ID { return id.Of("book") }

func (b *book) Apply(ctx groups.ApplyContext, orderID int) []int {
	if b.state.ByID[orderID] == nil {
		o := &order{orderID, ctx.Time.In(time.FixedZone("JST", 9*3600))}
		b.state.ByID[orderID], b.state.Queue = o, append(b.state.Queue, o)
	}
	return nil
}

// Query returns the IDs of the orders, which are negative if a restore has copied the order or dropped its zone.
func (b *book) Query(struct{}) (ids []int) {
	for _, o := range b.state.Queue {
		if o == b.state.ByID[o.ID] && o.Placed.Location() != time.UTC {
			ids = append(ids, o.ID)
		} else {
			ids = append(ids, -o.ID)
		}
	}
	return ids
}

func init() {
	var g *groups.Group[int, struct{}, []int]
	extensions = append(extensions, func(net *mosaik.Network, opts []groups.Option) (err error) {
		if *opensBook {
			g, err = groups.Join(net, groups.KeyFrom("the secret of the book"), newBook, opts...)
		}
		return err
	})
	commands["order"] = func(_ *server, ctx context.Context, arg string) (any, error) {
		orderID, err := strconv.Atoi(arg)
		if err == nil {
			_, err = g.Execute(ctx, orderID)
		}
		return nil, err
	}
	commands["orders"] = func(_ *server, ctx context.Context, _ string) (any, error) {
		res, err := g.Query(ctx, struct{}{}, groups.Strong)
		return res.Value, err
	}
	commands["verify-book"] = func(_ *server, ctx context.Context, _ string) (any, error) {
		err := g.Verify(ctx)
		if errors.Is(err, groups.ErrStateDiverged) {
			return err.Error(), nil
		}
		return "", err
	}
}
