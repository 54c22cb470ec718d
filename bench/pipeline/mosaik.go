package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/nodes"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
)

type mosaikPipeline struct{ orders *collections.LogClient[Order] }

func openMosaik(ctx context.Context, r *run) (pipeline, error) {
	var last *mosaik.Network
	for i := range servers {
		net, err := nodes.Start(ctx, &r.closers, r.dir, filepath.Join(r.dir, fmt.Sprint(i)))
		if err != nil {
			return nil, err
		}
		r.start(func() error { return serve(ctx, net) })
		last = net
	}
	net, err := nodes.Start(ctx, &r.closers, r.dir, "")
	if err != nil {
		return nil, err
	}
	in, err1 := orders.Client(net)
	trades, err2 := fills.Client(net)
	accounts, err3 := balances.Client(net)
	if err := errors.Join(err1, err2, err3, server.Poll(ctx, func() error { return checkVoters(last) })); err != nil {
		return nil, err
	}
	r.start(func() error { return settle(ctx, net) })
	r.start(func() error {
		return trades.Cursor("audit").Run(ctx, func(_ context.Context, batch []collections.Item[Fill]) error {
			r.count(&r.audited, int64(batch[len(batch)-1].Offset))
			return nil
		})
	})
	r.start(func() error {
		for change := range accounts.Watch(ctx, 0) {
			if change.Key == buyer {
				r.count(&r.settled, -change.New)
			}
		}
		return nil
	})
	return mosaikPipeline{in}, nil
}

// checkVoters returns nil if both logs, the map and the book have all their voters.
func checkVoters(net *mosaik.Network) error {
	complete := 0
	for _, g := range net.Status().Groups {
		if g.Online && g.Voters == servers {
			complete++
		}
	}
	if complete < 4 {
		return fmt.Errorf("only %d groups have all voters", complete)
	}
	return nil
}

func (p mosaikPipeline) submit(ctx context.Context, gateway string, n uint64, batch []Order) error {
	_, err := p.orders.AppendFrom(ctx, gateway, n, batch...)
	return err
}
