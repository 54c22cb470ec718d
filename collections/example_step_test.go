package collections_test

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// The first attempt ends between its two writes. The second attempt gets the same invoice number.
func ExampleStep() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, fastBootstrap := exampleNode("example step")
	defer net.Close()
	orders := must(jobs.Open[string](net, "orders", fastBootstrap))
	counters := must(collections.NewMap[string, int](net, "counters", fastBootstrap))
	invoices := must(collections.NewMap[int, string](net, "invoices", fastBootstrap))
	must(orders.Enqueue(ctx, "a bicycle"))

	check(orders.Run(ctx, jobs.Pool{}, func(ctx context.Context, job *jobs.Job[string]) error {
		number, err := counters.Add(collections.Step(ctx, "number"), "invoice", 1)
		if err != nil {
			return err
		}
		fmt.Println("invoice", number.Value)
		if !number.Duplicate {
			return jobs.Snooze(0) // simulates a crash
		}
		_, err = invoices.Put(collections.Step(ctx, "store"), number.Value, job.Value())
		stop()
		return err
	}))
	fmt.Println(invoices.Get(1))
	// Output:
	// invoice 1
	// invoice 1
	// a bicycle true
}
