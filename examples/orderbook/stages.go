package main

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

const (
	servers = 3
	// lease is how long the work of a crashed process waits before another process takes it over.
	lease = 2 * time.Second
	// logSize is the size beyond which a log removes its oldest items. Without it, a log would reject appends at 1 GiB.
	logSize = 1 << 30
)

var (
	orders   = collections.DefineLog[Order]("orders", collections.ExpectMembers(servers), collections.KeepBytes(logSize), collections.LeaseTime(lease))
	fills    = collections.DefineLog[Fill]("fills", collections.ExpectMembers(servers), collections.KeepBytes(logSize), collections.LeaseTime(lease))
	balances = collections.DefineMap[string, int64]("balances", collections.ExpectMembers(servers))
)

// serve stores the collections and matches orders. The cursor makes one server the matcher at a time.
func serve(ctx context.Context, net *mosaik.Network) error {
	in, err1 := orders.Writer(net)
	out, err2 := fills.Writer(net)
	_, err3 := balances.Writer(net)
	engine, err4 := groups.Join(net, groups.OpenKey("book"), newBook, groups.ExpectMembers(servers))
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	return in.Cursor("matcher").Run(ctx, func(ctx context.Context, batch []collections.Item[Order]) error {
		var inputs []input
		for _, item := range batch {
			inputs = append(inputs, input{position{item.Time.UnixMilli(), item.Offset}, item.Value})
		}
		result, err := engine.Execute(ctx, inputs)
		if err == nil && len(result.Value) > 0 {
			_, err = out.Append(collections.Step(ctx, "fills"), result.Value...)
		}
		return err
	})
}

// settle moves the money for each batch of fills in one atomic write. Further processes are standbys.
func settle(ctx context.Context, net *mosaik.Network) error {
	in, err1 := fills.Client(net)
	accounts, err2 := balances.Client(net)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	return in.Cursor("settlement").Run(ctx, func(ctx context.Context, batch []collections.Item[Fill]) error {
		changes := make(map[string]int64)
		for _, item := range batch {
			f := item.Value
			changes[f.Buyer] -= f.Price * f.Amount
			changes[f.Seller] += f.Price * f.Amount
		}
		_, err := accounts.Apply(collections.Step(ctx, "transfer"), collections.MapWrite[string, int64]{Add: changes})
		return err
	})
}
