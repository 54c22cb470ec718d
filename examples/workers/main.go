// Command workers runs a hundred jobs on three worker processes, and kills one worker while it holds jobs:
//
//	go run ./examples/workers
//
// The parent process hosts the queue and enqueues the jobs. Each worker runs a pool of four handlers. The jobs of the
// killed worker are retried when their leases expire, so a job can run twice. The workers therefore count each invoice in
// a step, which happens once per job. A keyed lock keeps two jobs of one customer from running at once.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

type invoice struct {
	Number   int
	Customer string
}

// shop holds the collections that all processes share.
type shop struct {
	invoices *jobs.Queue[invoice]
	// charged counts the invoices that each worker has charged.
	charged *collections.Map[string, int]
	// customers has one lock per customer.
	customers *collections.KeyedLock
}

const (
	jobCount = 100
	// lease is short, so that the example does not wait long for the killed worker.
	lease = time.Second
)

var workerNames = []string{"ann", "bob", "eve"}

func main() {
	network := flag.String("network", "", "for worker processes: the network")
	name := flag.String("as", "", "for worker processes: the name of the worker")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if *network != "" {
		err = runWorker(ctx, *network, *name)
	} else {
		err = runParent(ctx, os.Stdout)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// openShop opens the replicas, which only the parent holds.
func openShop(net *mosaik.Network) (s shop, err error) {
	alone := collections.ExpectMembers(1)
	var errs [3]error
	s.invoices, errs[0] = jobs.Open[invoice](net, "invoices", alone)
	s.charged, errs[1] = collections.NewMap[string, int](net, "charged", alone)
	s.customers, errs[2] = collections.NewKeyedLock(net, "customers", alone)
	return s, errors.Join(errs[:]...)
}

// runWorker processes jobs until its standard input is closed, and then drains.
func runWorker(ctx context.Context, network, name string) error {
	net, err := mosaik.New(ctx, network, mosaik.WithName(name))
	if err != nil {
		return err
	}
	defer net.Close()
	// Workers come and go, so they are clients, which have neither a replica nor a vote.
	invoices, queueErr := jobs.Connect[invoice](net, "invoices")
	charged, mapErr := collections.NewMapClient[string, int](net, "charged")
	customers, lockErr := collections.NewKeyedLockClient(net, "customers", collections.LeaseTime(lease))
	if err := errors.Join(queueErr, mapErr, lockErr); err != nil {
		return err
	}
	if _, err := invoices.Stats(ctx); err != nil { // waits for the queue
		return err
	}
	fmt.Println("ready")
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()

	return invoices.Run(ctx, jobs.Pool{Workers: 4, Lease: lease}, func(ctx context.Context, job *jobs.Job[invoice]) error {
		held, err := customers.Acquire(ctx, job.Value().Customer)
		if err != nil {
			return err // the queue retries the job with backoff
		}
		defer held.Release(ctx)
		time.Sleep(50 * time.Millisecond) // simulates the payment
		_, err = charged.Add(collections.Step(ctx, "charge"), name, 1)
		return err
	})
}

// runParent starts the workers, enqueues the jobs, kills the first worker, and prints how many jobs each worker did.
func runParent(ctx context.Context, out io.Writer) error {
	network := fmt.Sprintf("example workers %d", os.Getpid())
	net, err := mosaik.New(ctx, network, mosaik.WithName("parent"))
	if err != nil {
		return err
	}
	defer net.Close()
	s, err := openShop(net)
	if err != nil {
		return err
	}
	if err := s.invoices.SetPolicy(ctx, jobs.Policy{MaxAttempts: 5, Backoff: 100 * time.Millisecond}); err != nil {
		return err
	}

	var workers []*exec.Cmd
	for _, name := range workerNames {
		cmd := exec.Command(os.Args[0], "-network", network, "-as", name)
		cmd.Stderr = os.Stderr
		stdin, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		stdout, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		defer cmd.Wait()
		defer stdin.Close()
		if _, err := fmt.Fscanf(stdout, "ready\n"); err != nil {
			return fmt.Errorf("worker %s did not start: %w", name, err)
		}
		workers = append(workers, cmd)
	}

	for number := range jobCount {
		if _, err := s.invoices.Enqueue(ctx, invoice{number, fmt.Sprint("customer ", number%20)}); err != nil {
			return err
		}
	}
	if err := waitUntil(ctx, func() bool { return s.jobsOf(workerNames[0]) >= 5 || s.jobsOf(workerNames...) == jobCount }); err != nil {
		return err
	}
	workers[0].Process.Kill()
	var stats jobs.Stats
	finished := func() bool {
		stats, err = s.invoices.Stats(ctx)
		return err == nil && stats.Ready+stats.Delayed+stats.Taken == 0
	}
	if err := waitUntil(ctx, finished); err != nil {
		return err
	}

	for _, name := range workerNames {
		fmt.Fprintf(out, "%s did %d jobs\n", name, s.jobsOf(name))
	}
	fmt.Fprintf(out, "%s was killed during %d jobs, which others repeated: %d of %d are done\n",
		workerNames[0], stats.FailedAttempts, s.jobsOf(workerNames...), jobCount)
	return nil
}

// jobsOf returns the number of invoices that the given workers have charged.
func (s shop) jobsOf(workers ...string) (total int) {
	for _, name := range workers {
		n, _ := s.charged.Get(name)
		total += n
	}
	return total
}

// waitUntil polls a condition until it holds or ctx is done.
func waitUntil(ctx context.Context, condition func() bool) error {
	for !condition() {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
