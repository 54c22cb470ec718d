package streams_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
)

// openNode returns a node without peers. Producers and consumers on one node behave as they do on two nodes.
func openNode(opts ...mosaik.Option) *mosaik.Network {
	net, err := mosaik.New(context.Background(), "market", append(opts, mosaik.WithoutRegistry())...)
	if err != nil {
		log.Fatal(err)
	}
	return net
}

func ExampleProduce() {
	ctx := context.Background()
	net := openNode()
	defer net.Close()

	out, err := streams.Produce[string](net, streams.Named("greetings"))
	if err != nil {
		log.Fatal(err)
	}
	in, err := streams.Consume[string](net, streams.Named("greetings")) // on this node or any other
	if err != nil {
		log.Fatal(err)
	}
	if err := out.Send(ctx, "hello"); err != nil { // waits for the consumer
		log.Fatal(err)
	}
	fmt.Println(in.Recv(ctx))
	// Output: hello <nil>
}

// A consumer may be created before there is a producer. Recv then blocks.
func ExampleConsume() {
	ctx := context.Background()
	net := openNode()
	defer net.Close()

	in, err := streams.Consume[int](net, streams.Named("readings"))
	if err != nil {
		log.Fatal(err)
	}
	short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, err = in.Recv(short)
	fmt.Println("no reading yet:", errors.Is(err, context.DeadlineExceeded))

	out, err := streams.Produce[int](net, streams.Named("readings"))
	if err != nil {
		log.Fatal(err)
	}
	if err := out.Send(ctx, 42); err != nil {
		log.Fatal(err)
	}
	fmt.Println(in.Recv(ctx))
	// Output:
	// no reading yet: true
	// 42 <nil>
}

// The options of a definition apply to all producers or consumers that are created from it.
func ExampleDefine() {
	alerts := streams.Define[string]("alerts",
		streams.WhenProducing(streams.History(10), streams.OnLag(streams.DropOldest)),
		streams.WhenConsuming(streams.Require(func(p discovery.PeerInfo) bool { return p.HasTag("monitor") })))

	ctx := context.Background()
	net := openNode(mosaik.WithTags("monitor"))
	defer net.Close()
	out, err := alerts.Produce(net)
	if err != nil {
		log.Fatal(err)
	}
	in, err := alerts.Consume(net)
	if err != nil {
		log.Fatal(err)
	}
	if err := out.Send(ctx, "disk full"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(in.Recv(ctx))
	// Output: disk full <nil>
}

// With History, a consumer that subscribes late first receives the most recent items.
func ExampleHistory() {
	ctx := context.Background()
	net := openNode()
	defer net.Close()

	out, err := streams.Produce[int](net, streams.History(2),
		streams.OnlineWhen(streams.AtLeast(0))) // Send does not wait for a consumer
	if err != nil {
		log.Fatal(err)
	}
	for i := range 5 {
		if err := out.Send(ctx, i); err != nil {
			log.Fatal(err)
		}
	}
	late, err := streams.Consume[int](net)
	if err != nil {
		log.Fatal(err)
	}
	for { // receives 3 and 4, and any items that were still in the producer's input queue
		if i, err := late.Recv(ctx); i == 4 || err != nil {
			fmt.Println(i, err)
			break
		}
	}
	// Output: 4 <nil>
}

// With DropOldest, the producer drops the oldest items for a lagging consumer. The consumer is notified of the number
// of missed items.
func ExampleOnLag() {
	ctx := context.Background()
	net := openNode()
	defer net.Close()

	out, err := streams.Produce[int](net, streams.OnLag(streams.DropOldest), streams.BufferSize(3))
	if err != nil {
		log.Fatal(err)
	}
	received, missed := 0, 0
	in, err := streams.Consume[int](net, streams.OnGap(func(g streams.Gap) { missed += int(g.Lost) }))
	if err != nil {
		log.Fatal(err)
	}
	for i := range 100 {
		if err := out.Send(ctx, i); err != nil { // does not wait for slow consumers
			log.Fatal(err)
		}
	}
	for i := range in.All(ctx) {
		received++
		if i == 99 {
			break // the newest item is never dropped
		}
	}
	fmt.Println("received and missed:", received+missed)
	// Output: received and missed: 100
}

// A consumer that requests keys receives only the matching items. The other items do not cross the network.
func ExampleWithKey() {
	ctx := context.Background()
	net := openNode()
	defer net.Close()

	out, err := streams.Produce[Price](net, streams.WithKey(func(p Price) string { return p.Symbol }))
	if err != nil {
		log.Fatal(err)
	}
	in, err := streams.Consume[Price](net, streams.Keys("ETH"))
	if err != nil {
		log.Fatal(err)
	}
	for _, p := range []Price{{"BTC", 6700000}, {"ETH", 183400}} {
		if err := out.Send(ctx, p); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(in.Recv(ctx))
	// Output: {ETH 183400} <nil>
}

// Each chunk is hashed before the next one is received, so the chunks can share memory.
func ExampleReuseMemory() {
	ctx := context.Background()
	net := openNode()
	defer net.Close()

	out, err := streams.Produce[[]byte](net, streams.Named("backup"))
	if err != nil {
		log.Fatal(err)
	}
	in, err := streams.Consume[[]byte](net, streams.Named("backup"), streams.ReuseMemory())
	if err != nil {
		log.Fatal(err)
	}
	for _, chunk := range []string{"first ", "second"} {
		if err := out.Send(ctx, []byte(chunk)); err != nil {
			log.Fatal(err)
		}
	}
	sum := sha256.New()
	for range 2 {
		chunk, err := in.Recv(ctx)
		if err != nil {
			log.Fatal(err)
		}
		sum.Write(chunk) // use bytes.Clone to retain a chunk
	}
	fmt.Printf("%x\n", sum.Sum(nil)[:8])
	// Output: 92088ec140fc553e
}

// Conditions select the consumers that a producer waits for.
func ExampleWhen_Subscribed() {
	ctx := context.Background()
	net := openNode(mosaik.WithTags("eu"))
	defer net.Close()

	out, err := streams.Produce[string](net)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := streams.Consume[string](net); err != nil {
		log.Fatal(err)
	}
	if err := out.When().Subscribed(ctx, streams.AtLeast(1), streams.Tagged("eu")); err != nil {
		log.Fatal(err)
	}
	fmt.Println("a consumer in the EU:", out.When().Met(streams.Tagged("eu")))
	fmt.Println("a consumer in the US:", out.When().Met(streams.Tagged("us")))
	// Output:
	// a consumer in the EU: true
	// a consumer in the US: false
}
