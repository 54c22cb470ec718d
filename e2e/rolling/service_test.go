//go:build unix

package rolling

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/streams"
)

const (
	numServers  = 3
	numGateways = 2
	workTime    = 100 * time.Millisecond // how long a handler works on each response
)

// Numbers of responses that a call requests.
const (
	unary   = 1
	finite  = 5
	endless = math.MaxInt32
)

// call is the request of all functions.
type call struct {
	ID        string // unique in the network
	Responses int
}

// runServer serves the functions "order" and "export" until ctx is done. It leaves the whole shutdown to Network.Close.
// It uses functions first, so that closing in reverse order would take the stream and the map from running handlers.
func runServer(ctx context.Context, net *mosaik.Network) {
	approve := must(functions.NewCaller[call, int](net, "approve"))
	publish := numberedSender(must(streams.Produce[int](net, streams.Named("audit"))))
	for range 100 { // The first subscriber releases these items, and the other consumers need them too.
		check(publish(ctx))
	}
	orders := must(collections.NewMap[string, int](net, "orders", collections.ExpectMembers(numServers)))
	for !orders.Status().Group.Ready {
		time.Sleep(pollInterval)
	}
	must(functions.Serve(net, "order", func(ctx context.Context, c call) (int, error) {
		report(event{Kind: ran, Call: c})
		time.Sleep(workTime)
		_, approveErr := approve.Call(ctx, call{c.ID + "/approve", unary})
		_, addErr := orders.Add(ctx, c.ID, 1)
		return 0, errors.Join(approveErr, addErr, publish(ctx))
	}))
	must(functions.ServeStream(net, "export", export))
	report(event{Kind: ready})
	go reportOrders(ctx, orders)
	<-ctx.Done()
}

// numberedSender returns a function that sends the next number to p. The function is safe for concurrent use.
func numberedSender(p *streams.Producer[int]) func(context.Context) error {
	var mu sync.Mutex
	next := 0
	return func(ctx context.Context) error {
		mu.Lock()
		defer mu.Unlock()
		err := p.Send(ctx, next)
		if err == nil {
			report(event{Kind: sent, N: next})
			next++
		}
		return err
	}
}

// export sends numbered rows. Like a loop over Consumer.All, it returns nil when ctx is done.
func export(ctx context.Context, c call, send func(int) error) error {
	report(event{Kind: ran, Call: c})
	for row := 0; row < c.Responses && !chans.WaitFor(workTime, ctx.Done()); row++ {
		if err := send(row); err != nil {
			return err
		}
	}
	return nil
}

// reportOrders waits until standard input is closed, reports the contents of the map, and then reports ready again.
func reportOrders(ctx context.Context, orders *collections.Map[string, int]) {
	must(io.Copy(io.Discard, os.Stdin))
	check(orders.Strong(ctx))
	for id, count := range orders.All() {
		report(event{Kind: stored, Call: call{id, unary}, N: count})
	}
	report(event{Kind: ready})
}

// runGateway calls the servers, serves their nested calls and consumes their stream. When ctx is done, it completes its
// calls in flight and returns.
func runGateway(ctx context.Context, net *mosaik.Network, name string) {
	must(functions.Serve(net, "approve", func(_ context.Context, c call) (int, error) {
		report(event{Kind: ran, Call: c})
		time.Sleep(workTime)
		return 0, nil
	}))
	audit := must(streams.Consume[int](net, streams.Named("audit"), streams.OnGap(func(g streams.Gap) {
		report(event{Kind: missed, Peer: g.Producer, N: int(g.Lost), Exact: g.Exact, Err: g.String()})
	})))
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { consume(ctx, audit) })
	orders := must(functions.NewCaller[call, int](net, "order"))
	exports := must(functions.NewCaller[call, int](net, "export"))
	check(audit.When().Subscribed(ctx, streams.AtLeast(numServers)))
	check(orders.When().Available(ctx, numServers))

	var calls atomic.Int64
	newCall := func(responses int) call { return call{fmt.Sprint(name, "/", calls.Add(1)), responses} }
	repeat := func(callers int, do func()) {
		for range callers {
			work.Go(func() {
				for ctx.Err() == nil {
					do()
				}
			})
		}
	}
	repeat(6, func() { callUnary(orders, newCall(unary)) })
	repeat(3, func() { callStream(exports, newCall(finite)) })
	if name == "gateway1" { // Each endless call delays the shutdown of a server by 7.5 s, so there is only one.
		work.Go(func() { callStream(exports, newCall(endless)) })
	}
	report(event{Kind: ready})
}

func consume(ctx context.Context, c *streams.Consumer[int]) {
	for {
		item, from, err := c.RecvFrom(ctx)
		if ctx.Err() != nil {
			return
		}
		check(err)
		report(event{Kind: received, Peer: from, N: item})
	}
}

func callUnary(caller *functions.Caller[call, int], c call) {
	_, err := caller.Call(context.Background(), c)
	reportResult(c, unary, err)
}

func callStream(caller *functions.Caller[call, int], c call) {
	rows := 0
	for row, err := range caller.CallStream(context.Background(), c) {
		if err != nil {
			reportResult(c, rows, err)
			return
		}
		if row != rows {
			panic(fmt.Sprintf("call %s returned row %d, want %d", c.ID, row, rows))
		}
		rows++
	}
	reportResult(c, rows, nil)
}

func reportResult(c call, responses int, err error) {
	report(event{Kind: returned, Call: c, N: responses, Err: errorText(err), NotBegun: errors.Is(err, functions.ErrNotBegun)})
}
