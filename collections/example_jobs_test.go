package collections_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

func ExamplePriorityQueue_RunPool() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example pool")
	defer net.Close()
	mails := must(collections.NewPriorityQueue[int, string, string](net, "mails", fastBootstrap))

	type mail = collections.JobSpec[int, string, string]
	must(mails.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 5, Backoff: 10 * time.Millisecond}))
	must(mails.Enqueue(ctx, mail{Key: "welcome ann", Value: "ann@example.com", UniqueFor: time.Hour}))

	err := mails.RunPool(ctx, collections.Pool{Workers: 4}, func(ctx context.Context, job *collections.Job[int, string, string]) error {
		if job.Attempt() == 1 {
			return errors.New("the mail server is busy")
		}
		fmt.Printf("sent to %s after %q\n", job.Entry().Value, job.LastError())
		stop() // the pool drains
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: sent to ann@example.com after "the mail server is busy"
}

func ExampleNewKeyedLock() {
	ctx := context.Background()
	net, fastBootstrap := exampleNode("example keyed lock")
	defer net.Close()
	orders := must(collections.NewKeyedLock(net, "orders", fastBootstrap))

	lease := must(orders.Acquire(ctx, "order 7"))
	defer lease.Release(ctx)
	for _, key := range []string{"order 7", "order 8"} {
		_, acquired, err := orders.TryAcquire(ctx, key)
		fmt.Println(key, acquired, err)
	}
	// Output:
	// order 7 false <nil>
	// order 8 true <nil>
}
