// Command visits counts visits in a replicated map. It is the first program of the README.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	net, err := mosaik.New(ctx, "my-network") // the processes share only this name
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	visits, err := collections.NewMap[string, int](net, "visits")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := visits.Add(ctx, "home", 1); err != nil {
		log.Fatal(err)
	}
	for change := range visits.Watch(ctx, 0) { // the current entries, then every change on any node
		if change.Kind != collections.Reset {
			fmt.Println(change.Key, change.New)
		}
	}
}
