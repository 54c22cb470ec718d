package collections_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// exampleNode starts a single node and returns an option that makes collections bootstrap quickly. Real programs need
// neither that option nor WithoutRegistry.
func exampleNode(name string) (*mosaik.Network, collections.Option) {
	net, err := mosaik.New(context.Background(), name, mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	return net, collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
}

// must exits if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func ExampleNewMap() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example map")
	defer net.Close()

	prices := must(collections.NewMap[string, int](net, "prices", fastBootstrap))
	defer prices.Close()
	must(prices.Put(ctx, "ETH", 1834))
	must(prices.Put(ctx, "BTC", 67000))
	was := must(prices.Put(ctx, "ETH", 1840))
	fmt.Println("ETH was", was.Value)
	for symbol, price := range prices.All() {
		fmt.Println(symbol, price)
	}
	// Output:
	// ETH was 1834
	// BTC 67000
	// ETH 1840
}

func ExampleMap_Tx() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example tx")
	defer net.Close()
	accounts := must(collections.NewMap[string, int](net, "accounts", fastBootstrap))
	defer accounts.Close()
	must(accounts.Put(ctx, "alice", 25))

	errInsufficientFunds := errors.New("insufficient funds")
	pay := func(amount int) error {
		_, err := accounts.Tx(ctx, func(tx *collections.Tx[string, int]) error {
			alice, _ := tx.Get("alice")
			if alice < amount {
				return errInsufficientFunds
			}
			bob, _ := tx.Get("bob")
			tx.Put("alice", alice-amount)
			tx.Put("bob", bob+amount)
			return nil
		})
		return err
	}
	fmt.Println(pay(10), errors.Is(pay(20), errInsufficientFunds))
	for name, money := range accounts.All() {
		fmt.Println(name, money)
	}
	// Output:
	// <nil> true
	// alice 15
	// bob 10
}

func ExampleMap_Update() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example update")
	defer net.Close()
	visits := must(collections.NewMap[string, int](net, "visits", fastBootstrap))
	defer visits.Close()
	for range 3 { // any node may do this concurrently
		must(visits.Update(ctx, "home", func(n int, _ bool) (int, bool) { return n + 1, true }))
	}
	fmt.Println(visits.Get("home"))
	// Output: 3 true
}

func ExampleTTL() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example ttl")
	defer net.Close()
	sessions := must(collections.NewMap[string, string](net, "sessions", fastBootstrap))
	defer sessions.Close()
	must(sessions.Put(ctx, "ann", "logged in", collections.TTL(time.Hour)))
	must(sessions.Put(ctx, "bob", "logged in", collections.TTL(10*time.Millisecond)))
	time.Sleep(100 * time.Millisecond)
	fmt.Println(sessions.Has("ann"), sessions.Has("bob"))
	// Output: true false
}

func ExampleMapReader_Watch() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example watch")
	defer net.Close()
	jobs := must(collections.NewMap[string, string](net, "jobs", fastBootstrap))
	defer jobs.Close()
	must(jobs.Put(ctx, "a", "waiting"))
	must(jobs.Put(ctx, "a", "done"))
	must(jobs.Delete(ctx, "a"))

	var from collections.Version // save this position to resume later, on any node
	for c := range jobs.Watch(ctx, 1) {
		fmt.Printf("%v %s %q\n", c.Kind, c.Key, c.New)
		from = c.Resume
		if c.Kind == collections.Deleted {
			break
		}
	}
	must(jobs.Put(ctx, "b", "waiting"))
	for c := range jobs.Watch(ctx, from) {
		fmt.Printf("%v %s %q\n", c.Kind, c.Key, c.New)
		break
	}
	// Output:
	// put a "waiting"
	// put a "done"
	// deleted a ""
	// put b "waiting"
}

func ExampleNewSet() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example set")
	defer net.Close()
	members := must(collections.NewSet[string](net, "members", fastBootstrap))
	defer members.Close()
	fmt.Println(must(members.AddAll(ctx, "bob", "ann", "bob")).Value, "are new")
	fmt.Println(must(members.Add(ctx, "ann")).OK)
	for name := range members.All() {
		fmt.Println(name)
	}
	// Output:
	// 2 are new
	// false
	// ann
	// bob
}

func ExampleNewVec() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example vec")
	defer net.Close()
	playlist := must(collections.NewVec[string](net, "playlist", fastBootstrap))
	defer playlist.Close()
	must(playlist.Extend(ctx, "one", "three"))
	must(playlist.Insert(ctx, 1, "two"))
	fmt.Println(must(playlist.PopFront(ctx)).Value)
	for i, song := range playlist.All() {
		fmt.Println(i, song)
	}
	// Output:
	// one
	// 0 two
	// 1 three
}

func ExampleNewCell() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example cell")
	defer net.Close()
	version := must(collections.NewCell[string](net, "version", fastBootstrap))
	defer version.Close()
	must(version.Store(ctx, "1.0"))
	fmt.Println(must(version.CompareAndSwap(ctx, "0.9", "1.1")).OK, must(version.CompareAndSwap(ctx, "1.0", "1.1")).OK)
	fmt.Println(version.Load())
	// Output:
	// false true
	// 1.1 true
}

func ExampleNewOnce() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example once")
	defer net.Close()
	winner := must(collections.NewOnce[string](net, "winner", fastBootstrap))
	defer winner.Close()
	fmt.Println(must(winner.Store(ctx, "ann")).OK)
	second := must(winner.Store(ctx, "bob"))
	fmt.Println(second.Value, second.OK)
	// Output:
	// true
	// ann false
}

func ExampleNewPriorityQueue() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example queue")
	defer net.Close()
	jobs := must(collections.NewPriorityQueue[int, string, []string](net, "jobs", fastBootstrap))
	defer jobs.Close()
	must(jobs.Push(ctx, 5, "report", []string{"make", "report"}))
	must(jobs.Push(ctx, 1, "backup", []string{"make", "backup"}))
	must(jobs.Push(ctx, 5, "mail", []string{"make", "mail"}))
	for { // any node may pop; each entry is returned only once
		job := must(jobs.PopMax(ctx))
		if !job.OK {
			break
		}
		fmt.Println(job.Value.Priority, job.Value.Key, job.Value.Value)
	}
	// Output:
	// 5 report [make report]
	// 5 mail [make mail]
	// 1 backup [make backup]
}

func ExampleNewMapClient() {
	ctx := context.Background()
	server, fastBootstrap := exampleNode("example client")
	defer server.Close()
	stored := must(collections.NewMap[string, int](server, "stock", fastBootstrap))
	defer stored.Close()

	// A client holds no replica, so it usually runs in another process.
	net := must(mosaik.New(ctx, "example client", mosaik.WithoutRegistry(), mosaik.WithBootstrap(server.Addr())))
	defer net.Close()
	stock := must(collections.NewMapClient[string, int](net, "stock"))
	defer stock.Close()
	must(stock.Put(ctx, "apples", 3))
	fmt.Println(stock.Get(ctx, "apples")) // a member serves the read
	// Output: 3 true <nil>
}

func ExampleNewLock() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example lock")
	defer net.Close()
	lock := must(collections.NewLock(net, "printer", fastBootstrap))
	defer lock.Close()

	lease := must(lock.Acquire(ctx)) // at most one holder across all nodes
	first := lease.Token()
	if err := lease.Release(ctx); err != nil {
		log.Fatal(err)
	}
	lease = must(lock.Acquire(ctx))
	defer lease.Release(ctx)
	fmt.Println(lease.Token() > first) // the printer should reject lower fencing tokens
	// Output: true
}

// A definition gives a collection the same name, types and options wherever it is opened.
var Prices = collections.DefineMap[string, int]("prices",
	collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond})))

func ExampleDefineMap() {
	ctx := context.Background()
	net := must(mosaik.New(ctx, "example define", mosaik.WithoutRegistry()))
	defer net.Close()
	prices := must(Prices.Writer(net))
	defer prices.Close()
	must(prices.Put(ctx, "BTC", 67000))
	fmt.Println(prices.Get("BTC"))
	// Output: 67000 true
}

func ExampleMapReader_Export() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example export")
	defer net.Close()
	prices := must(collections.NewMap[string, int](net, "prices", fastBootstrap))
	defer prices.Close()
	must(prices.Put(ctx, "BTC", 67000))
	if err := prices.Export(ctx, os.Stdout); err != nil {
		log.Fatal(err)
	}
	// Output:
	// {"collection":"map","name":"prices","keys":"postcard/1 string","values":"postcard/1 i64"}
	// {"key":"BTC","value":67000}
	// {"elements":1}
}
