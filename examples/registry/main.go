// Command registry is a service registry with a leader, as programs build it on etcd. Start a server, and then any
// number of instances, each in its own terminal:
//
//	mosaik node "example registry" --in-memory --members 1 --map services
//	go run ./examples/registry 10.0.0.1:8080
//	go run ./examples/registry 10.0.0.2:8080
//
// Each instance registers its address, prints the addresses of all instances, and competes for the leadership.
// docs/start/etcd.md describes what callers can rely on.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: registry ADDRESS")
	}
	if err := run(os.Args[1]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(addr string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	net, err := mosaik.New(ctx, "example registry")
	if err != nil {
		return err
	}
	defer net.Close()
	services, err := collections.NewMapClient[string, string](net, "services")
	if err != nil {
		return err
	}

	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return register(ctx, services, "api/"+addr, addr) })
	tasks.Go(func() error {
		discover(ctx, services, "api/", func(live map[string]string) { fmt.Println("instances:", live) })
		return nil
	})
	tasks.Go(func() error {
		for ctx.Err() == nil {
			// A failed release needs no handling, because the lease expires.
			if err := campaign(ctx, services, addr, lead); err != nil && ctx.Err() == nil {
				log.Print(err)
				select { // A lasting error, such as a full quota, must not cause a busy loop.
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
			}
		}
		return nil
	})
	return tasks.Wait()
}

// lead does the work of the leader until ctx is done.
func lead(ctx context.Context, token uint64) {
	fmt.Println("leading with the fencing token", token)
	<-ctx.Done()
	fmt.Println("no longer leading")
}
