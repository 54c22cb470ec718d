package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

const (
	servers = 3
	// lease is how long the work of a crashed process waits before another process takes it over.
	lease = 2 * time.Second
)

var (
	orders   = collections.DefineLog[Order]("orders", collections.ExpectMembers(servers), collections.LeaseTime(lease))
	fills    = collections.DefineLog[Fill]("fills", collections.ExpectMembers(servers), collections.LeaseTime(lease))
	balances = collections.DefineMap[string, int64]("balances", collections.ExpectMembers(servers))
)

// gateway appends one order per line. The name of the input and the line number identify the order, so a gateway can
// read the same input again after a crash.
func gateway(ctx context.Context, net *mosaik.Network, name string, input io.Reader) error {
	out, err := orders.Client(net)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(input)
	for n := uint64(1); lines.Scan(); n++ {
		var o Order
		var side string
		if _, err := fmt.Sscan(lines.Text(), &o.Trader, &side, &o.Amount, &o.Price); err != nil || side != "buy" && side != "sell" {
			log.Printf("skipping line %d: want TRADER buy|sell AMOUNT PRICE", n)
			continue
		}
		o.Buy = side == "buy"
		if _, err := out.AppendFrom(ctx, name, n, o); err != nil {
			return err
		}
	}
	return lines.Err()
}

// serve stores the collections and matches orders. The cursor makes one server the matcher at a time.
func serve(ctx context.Context, net *mosaik.Network) error {
	in, err1 := orders.Writer(net)
	out, err2 := fills.Writer(net)
	_, err3 := balances.Writer(net)
	engine, err4 := groups.Join(net, groups.OpenKey("book"), newBook, groups.ExpectMembers(servers))
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	cursor := in.Cursor("matcher")
	match := func(order collections.Item[Order]) error {
		result, err := engine.Execute(ctx, command{order.Offset, order.Value})
		if err == nil && len(result.Value) > 0 {
			_, err = out.AppendFrom(ctx, "matcher", order.Offset, result.Value...)
		}
		if err != nil {
			return err
		}
		return cursor.Commit(ctx, order)
	}
	for ctx.Err() == nil { // After an error, the matcher continues from the cursor.
		for order, err := range cursor.Tail(ctx) {
			if err == nil {
				err = match(order)
			}
			if errors.Is(err, collections.ErrTrimmed) || errors.Is(err, collections.ErrClosed) {
				return err
			} else if err != nil {
				log.Print(err)
				break
			}
		}
	}
	return nil
}

// settle moves the money for each fill. Any number of these processes share the fills.
func settle(ctx context.Context, net *mosaik.Network) error {
	in, err1 := fills.Client(net)
	accounts, err2 := balances.Client(net)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	pool := collections.Pool{Workers: 8, Lease: lease}
	return in.Workers("settlement").RunPool(ctx, pool, func(ctx context.Context, job *collections.LogJob[Fill]) error {
		f := job.Item().Value
		_, debitErr := accounts.Add(job.ExactlyOnce(ctx, "debit"), f.Buyer, -f.Price*f.Amount)
		_, creditErr := accounts.Add(job.ExactlyOnce(ctx, "credit"), f.Seller, f.Price*f.Amount)
		return errors.Join(debitErr, creditErr)
	})
}

// audit prints every fill, including those from while it was down. After a crash it may repeat the last line.
func audit(ctx context.Context, net *mosaik.Network) error {
	in, err := fills.Client(net)
	if err != nil {
		return err
	}
	cursor := in.Cursor("audit")
	for item, err := range cursor.Tail(ctx) {
		if err != nil {
			return err
		}
		f := item.Value
		fmt.Printf("fill %d: %s buys %d from %s at %d\n", item.Offset, f.Buyer, f.Amount, f.Seller, f.Price)
		if err := cursor.Commit(ctx, item); err != nil {
			return err
		}
	}
	return nil
}
