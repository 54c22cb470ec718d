// Command orderbook is an exchange without a central server. All nodes run in one process on loopback:
//
//	go run ./examples/orderbook
//
// Three matchers form a group that replicates the order book in book.go. Two traders send orders on one stream and
// receive trades on another. Every matcher submits every order to the group, and the state machine deduplicates them,
// so no order is lost or executed twice if a matcher fails.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/streams"
)

var (
	orders = streams.Define[Order]("orders", streams.WhenProducing(streams.OnlineWhen(streams.AtLeast(matchers))))
	fills  = streams.Define[Fill]("fills", streams.WhenProducing(streams.OnlineWhen(streams.AtLeast(1))))
)

const matchers = 3

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// run starts five nodes, sends the traders' orders, and prints the first trade and the remaining orders.
func run(ctx context.Context, out io.Writer) error {
	network := fmt.Sprintf("example orderbook %d", os.Getpid())
	var bootstrap []mosaik.Option // makes the first node the bootstrap peer of the others
	open := func(name string) (*mosaik.Network, error) {
		net, err := mosaik.New(ctx, network, append(bootstrap, mosaik.WithName(name))...)
		if err == nil && bootstrap == nil {
			bootstrap = []mosaik.Option{mosaik.WithBootstrap(net.Addr())}
		}
		return net, err
	}
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()

	var group *groups.Group[Command, int, Result] // the last matcher's handle
	for i := range matchers {
		net, err := open(fmt.Sprintf("matcher-%d", i))
		if err != nil {
			return err
		}
		defer net.Close()
		book, err := groups.Join(net, groups.KeyFrom("example order book"), newBook, groups.ExpectMembers(matchers))
		if err != nil {
			return err
		}
		group = book
		incoming, err := orders.Consume(net)
		if err != nil {
			return err
		}
		trades, err := fills.Produce(net)
		if err != nil {
			return err
		}
		wg.Go(func() { match(ctx, book, incoming, trades) })
	}
	seller, err := open("seller")
	if err != nil {
		return err
	}
	defer seller.Close()
	buyer, err := open("buyer")
	if err != nil {
		return err
	}
	defer buyer.Close()
	trades, err := fills.Consume(buyer)
	if err != nil {
		return err
	}
	if err := trade(ctx, seller, Order{ID: 1, Price: 300000, Amount: 10}, Order{ID: 2, Price: 301000, Amount: 5}); err != nil {
		return err
	}
	for { // wait for the seller's orders, so that the output is deterministic
		next := group.When().Committed()
		if now, err := group.Query(ctx, 10, groups.Weak); err != nil || len(now.Value.Asks) == 2 {
			break
		}
		if _, err := next.Advanced(ctx); err != nil {
			return err
		}
	}
	if err := trade(ctx, buyer, Order{ID: 3, Buy: true, Price: 299000, Amount: 8}, Order{ID: 4, Buy: true, Price: 300500, Amount: 15}); err != nil {
		return err
	}
	f, err := trades.Recv(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "order %d buys %d of order %d at %d\n", f.Taker, f.Amount, f.Maker, f.Price)
	now, err := group.Query(ctx, 10, groups.Strong)
	if err != nil {
		return err
	}
	for _, o := range now.Value.Asks {
		fmt.Fprintf(out, "  ask %3d @ %d\n", o.Amount, o.Price)
	}
	for _, o := range now.Value.Bids {
		fmt.Fprintf(out, "  bid %3d @ %d\n", o.Amount, o.Price)
	}
	return nil
}

// trade sends orders to the matchers.
func trade(ctx context.Context, net *mosaik.Network, list ...Order) error {
	p, err := orders.Produce(net)
	if err != nil {
		return err
	}
	for _, o := range list {
		if err := p.Send(ctx, o); err != nil {
			return err
		}
	}
	return p.Close()
}

// match submits orders to the group. The matcher whose command is applied first publishes the order's trades.
func match(ctx context.Context, group *groups.Group[Command, int, Result], incoming *streams.Consumer[Order], trades *streams.Producer[Fill]) {
	for o := range incoming.All(ctx) {
		res, err := group.Execute(ctx, Command{Place: &o})
		if err != nil {
			log.Printf("order %d: %v", o.ID, err)
			continue
		}
		for _, f := range res.Value.Fills {
			if err := trades.Send(ctx, f); err != nil {
				log.Printf("trade of order %d: %v", o.ID, err)
			}
		}
	}
}
