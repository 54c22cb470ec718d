package mosaik_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
)

// Two nodes with the same network name discover each other. This works the same way across processes.
func ExampleNew() {
	ctx := context.Background()
	shop, err := mosaik.New(ctx, "example of new", mosaik.WithTags("shop"))
	if err != nil {
		log.Fatal(err)
	}
	defer shop.Close()
	events := shop.Discovery().Events(ctx)

	customer, err := mosaik.New(ctx, "example of new", mosaik.WithTags("customer"))
	if err != nil {
		log.Fatal(err)
	}
	defer customer.Close()

	for e := range events {
		if e.Kind == discovery.Discovered && e.Peer == customer.ID() {
			fmt.Println("a customer came:", e.Entry.HasTag("customer"))
			break
		}
	}
	// Output: a customer came: true
}

// Status describes the node and its peers in one value with a stable JSON form.
func ExampleNetwork_Status() {
	net, err := mosaik.New(context.Background(), "example of status", mosaik.WithName("db1"), mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()

	st := net.Status()
	fmt.Println(st.Name, "sees", st.Known, "peers and is in", len(st.Groups), "groups")
	// Output: db1 sees 0 peers and is in 0 groups
}

// StatusOf requests the status of any node by its id.
func ExampleNetwork_StatusOf() {
	ctx := context.Background()
	db1, err := mosaik.New(ctx, "databases", mosaik.WithName("db1"))
	if err != nil {
		log.Fatal(err)
	}
	defer db1.Close()
	db2, err := mosaik.New(ctx, "databases", mosaik.WithName("db2"))
	if err != nil {
		log.Fatal(err)
	}
	defer db2.Close()
	// optional: nodes on one host also discover each other
	if err := db2.Discovery().Dial(ctx, db1.Addr()); err != nil {
		log.Fatal(err)
	}

	st, err := db2.StatusOf(ctx, db1.ID())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(st.Name, "has the identity of db1:", st.ID == db1.ID())
	// Output: db1 has the identity of db1: true
}

// A node with a key file has the same identity after a restart.
func ExampleWithKeyFile() {
	dir, err := os.MkdirTemp("", "orders-") // usually a fixed directory, such as /var/lib/orders
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	var ids []mosaik.PeerID
	for range 2 {
		net, err := mosaik.New(context.Background(), "orders", mosaik.WithKeyFile(filepath.Join(dir, "node.key")))
		if err != nil {
			log.Fatal(err)
		}
		ids = append(ids, net.ID())
		net.Close()
	}
	fmt.Println("the same node:", ids[0] == ids[1])
	// Output: the same node: true
}

// A node needs the address of one other node, such as 10.0.0.5:4001, to discover all of them. In this example both
// nodes run on one host.
func ExampleWithPeers() {
	ctx := context.Background()
	first, err := mosaik.New(ctx, "orders", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer first.Close()
	events := first.Discovery().Events(ctx)

	second, err := mosaik.New(ctx, "orders", mosaik.WithoutRegistry(), mosaik.WithPeers(first.Addr().Addrs[0]))
	if err != nil {
		log.Fatal(err)
	}
	defer second.Close()

	for e := range events {
		if e.Kind == discovery.Discovered {
			fmt.Println("found:", e.Peer == second.ID())
			break
		}
	}
	// Output: found: true
}

// Three hosts run this code with the same list of peers. The nodes discover each other, even after a host has been
// reinstalled.
func ExampleWithPeers_hosts() {
	net, err := mosaik.New(context.Background(), "orders",
		mosaik.WithReach(mosaik.LAN),
		mosaik.WithSecret(os.Getenv("ORDERS_SECRET")),
		mosaik.WithPeers("node-1.example", "node-2.example", "10.0.0.5:4001"))
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
}

// Nodes without the secret are rejected. Programs usually read the secret from a file or set MOSAIK_SECRET.
func ExampleWithSecret() {
	ctx := context.Background()
	inside, err := mosaik.New(ctx, "vault", mosaik.WithSecret("correct horse battery staple"))
	if err != nil {
		log.Fatal(err)
	}
	defer inside.Close()
	outside, err := mosaik.New(ctx, "vault", mosaik.WithSecret("a guess"))
	if err != nil {
		log.Fatal(err)
	}
	defer outside.Close()

	err = outside.Discovery().Dial(ctx, inside.Addr())
	fmt.Println("rejected:", err != nil, "peers:", outside.Discovery().Catalog().Len())
	// Output: rejected: true peers: 0
}
