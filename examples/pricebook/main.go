// Command pricebook is a price service that runs on three hosts and survives the loss of any one host. Each host stores
// the prices on disk and serves them over HTTP. All hosts need the same network secret:
//
//	export MOSAIK_SECRET=$(cat secret)
//	pricebook -peers host1,host2,host3
//	curl -X PUT -d 6700000 localhost:8080/BTC
//	curl localhost:8080/BTC
//
// docs/start/three-hosts.md shows how to start it, and the pages in docs/operate how to upgrade, back up and repair it.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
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
	dir := flag.String("dir", "pricebook-data", "directory for this host's key and log")
	listen := flag.String("listen", ":4001", "listen address for the other hosts")
	peers := flag.String("peers", "", "addresses of all hosts, separated by commas")
	members := flag.Int("members", 3, "expected number of hosts")
	serve := flag.String("http", ":8080", "listen address for HTTP clients")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	store, err := pebble.Open(filepath.Join(*dir, "store"))
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	net, err := mosaik.New(ctx, "pricebook",
		mosaik.WithReach(mosaik.LAN),
		mosaik.WithListen(*listen),
		mosaik.WithPeers(*peers),
		mosaik.WithKeyFile(filepath.Join(*dir, "node.key")),
		mosaik.WithStorage(store))
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	group, err := groups.Join(net, groups.KeyFrom("pricebook"), newBook, groups.ExpectMembers(*members))
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		if group.When().Online(ctx) == nil {
			log.Print("online: clients can read and write prices")
		}
		if group.When().Failed(ctx) == nil { // the group has logged the cause
			os.Exit(1)
		}
	}()

	server := &http.Server{Addr: *serve, Handler: handler(group)}
	context.AfterFunc(ctx, func() { server.Shutdown(context.Background()) })
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		log.Fatal(err)
	}
}
