package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/jobs"
)

func Example() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	net, err := mosaik.New(ctx, "example jobs", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	// The short bootstrap delay only speeds up the example.
	quick := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	mails, err := jobs.Open[string](net, "mails", collections.ExpectMembers(1), quick)
	if err != nil {
		log.Fatal(err)
	}
	if err := mails.SetPolicy(ctx, jobs.Policy{MaxAttempts: 5, Backoff: 10 * time.Millisecond}); err != nil {
		log.Fatal(err)
	}
	if _, err := mails.Enqueue(ctx, "ann@example.com", jobs.UniqueFor("welcome ann", time.Hour)); err != nil {
		log.Fatal(err)
	}

	err = mails.Run(ctx, jobs.Pool{Workers: 4}, func(ctx context.Context, job *jobs.Job[string]) error {
		if job.Attempt() == 1 {
			return errors.New("the mail server is busy")
		}
		fmt.Printf("sent to %s after %q\n", job.Value(), job.LastError())
		stop() // the pool drains
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: sent to ann@example.com after "the mail server is busy"
}
