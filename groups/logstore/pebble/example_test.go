package pebble_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

// One store holds the logs of all groups of a node. The store is bound to the node's identity, so keep the key file
// next to it.
func ExampleOpen() {
	dir, err := os.MkdirTemp("", "ledger-") // usually a fixed directory, such as /var/lib/ledger
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	store, err := pebble.Open(filepath.Join(dir, "store"))
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close() // after the network is closed
	net, err := mosaik.New(context.Background(), "ledger",
		mosaik.WithStorage(store), mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	// Groups that are joined on net keep their logs in the store.

	_, err = pebble.Open(filepath.Join(dir, "store"))
	fmt.Println("opened twice:", err != nil, "durable:", store.Durable())
	// Output: opened twice: true durable: true
}
