package discovery_test

import (
	"context"
	"fmt"
	"log"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
)

// openTwo starts two nodes of one network, which would normally run in separate programs. They find each other by
// network name.
func openTwo() (a, b *mosaik.Network, closeBoth func()) {
	a, err := mosaik.New(context.Background(), "cluster", mosaik.WithName("a"))
	if err != nil {
		log.Fatal(err)
	}
	b, err = mosaik.New(context.Background(), "cluster", mosaik.WithName("b"), mosaik.WithTags("storage"))
	if err != nil {
		log.Fatal(err)
	}
	return a, b, func() { a.Close(); b.Close() }
}

// Events reports the peers that join, change or leave after the call. Use the catalog for peers that are already known.
func ExampleDiscovery_Events() {
	a, b, done := openTwo()
	defer done()
	ctx := context.Background()

	events := a.Discovery().Events(ctx)
	if _, known := a.Discovery().Catalog().Get(b.ID()); !known {
		for e := range events {
			if e.Kind == discovery.Discovered {
				break
			}
		}
	}
	if err := b.Discovery().AddTags("backup"); err != nil {
		log.Fatal(err)
	}
	for e := range events {
		if e.Kind == discovery.Updated && e.Entry.HasTag("backup") {
			fmt.Println(e.Entry.Name(), "makes backups")
			break
		}
	}
	// Output: b makes backups
}

// The catalog is a snapshot of the peers that this node knows.
func ExampleDiscovery_Catalog() {
	a, b, done := openTwo()
	defer done()
	// optional: nodes on one host also find each other
	if err := a.Discovery().Dial(context.Background(), b.Addr()); err != nil {
		log.Fatal(err)
	}

	catalog := a.Discovery().Catalog()
	fmt.Println("other peers:", catalog.Len())
	for p := range catalog.Tagged("storage") {
		fmt.Println(p.Name(), "has storage")
	}
	// Output:
	// other peers: 1
	// b has storage
}

// Dial reaches a node on another host by its address, which is parsed here from the string that an operator would copy.
func ExampleDiscovery_Dial() {
	ctx := context.Background()
	a, err := mosaik.New(ctx, "cluster", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()
	b, err := mosaik.New(ctx, "cluster", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	addr, err := mosaik.ParsePeerAddr(b.Addr().String())
	if err != nil {
		log.Fatal(err)
	}
	if err := a.Discovery().Dial(ctx, addr); err != nil {
		log.Fatal(err)
	}
	_, known := a.Discovery().Catalog().Get(b.ID())
	fmt.Println("a knows b:", known)
	// Output: a knows b: true
}

// Watch suits code that needs only the current catalog, not each individual change.
func ExampleDiscovery_Watch() {
	a, b, done := openTwo()
	defer done()
	changed, cancel := a.Discovery().Watch()
	defer cancel()
	for {
		if p, ok := a.Discovery().Catalog().Get(b.ID()); ok {
			fmt.Println(p.Name(), "has joined")
			break
		}
		<-changed
	}
	// Output: b has joined
}
