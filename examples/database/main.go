// Command database keeps accounts in a bbolt database, which it replicates on three nodes. It is a separate module, so
// that programs that use mosaik do not depend on bbolt. Run it in three terminals, from its own directory:
//
//	go run . -dir /tmp/ledger1 -http 127.0.0.1:8081
//	go run . -dir /tmp/ledger2 -http 127.0.0.1:8082
//	go run . -dir /tmp/ledger3 -http 127.0.0.1:8083
//
// The account "bank" may be overdrawn, so it pays first. A transfer returns the sender's new balance:
//
//	curl -d '{"From": "bank", "To": "ann", "Cents": 500, "Memo": "salary"}' 127.0.0.1:8081/transfers
//	curl 127.0.0.1:8082/accounts/ann
//
// docs/guide/database.md explains the state machine. To run on several hosts, the nodes need a fixed port and each
// other's addresses, as in examples/pricebook.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

func main() {
	dir := flag.String("dir", "ledger-data", "directory for this node's key, log and database")
	address := flag.String("http", "127.0.0.1:8080", "listen address for HTTP clients")
	entries := flag.Int("entries", 100_000, "number of log entries between two snapshots, which a restart replays")
	flag.Parse()
	if err := run(*dir, *address, *entries); err != nil {
		log.Fatal(err)
	}
}

func run(dir, address string, entries int) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// The store's lock proves that no other process uses the directory, so open the store before deleting files.
	store, err := pebble.Open(filepath.Join(dir, "store"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if err := removeLeftovers(dir); err != nil {
		return err
	}

	node, err := mosaik.New(ctx, "ledger", mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithStorage(store))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }() // waits for CloseState
	group, err := groups.Join(node, groups.KeyFrom("ledger"), func() *ledger { return newLedger(dir) },
		groups.ExpectMembers(3),
		groups.WithRetention(groups.Retention{MaxEntries: entries, Keep: entries / 10}))
	if err != nil {
		return err
	}
	events := group.Events(ctx)

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler(group), ReadTimeout: requestTimeout}
	go server.Serve(listener)
	defer server.Shutdown(context.Background())
	log.Printf("serving http://%s", listener.Addr())

	for event := range events { // ends at a signal, or when the group fails
		switch event.Kind {
		case groups.WentOnline:
			log.Print("online")
		case groups.StateFetched:
			log.Print("fetched a snapshot: ", event.Reason)
		}
	}
	return group.Status().Failed // After a disk error, a restart rebuilds the database.
}
