// Command pipeline runs the pipeline of examples/orderbook beside the same pipeline on NATS JetStream, and prints the medians
// and ratios as a Markdown table.
//
//	cd bench && go run ./pipeline [-rounds 3] [-time 2s]
//
// book.go and stages.go are links to the files of the example. Each system keeps three copies in this process, in a temporary
// directory, and syncs before it acknowledges. TMPDIR selects the disk; it must not be a tmpfs. Each round starts a new cluster,
// and the systems alternate. Gateways, settlement and audit connect over loopback, and the matcher runs in a server.
//
// Every second order completes a trade. The rate counts the orders until their trades are settled. The latency is the time from
// when an order is due until its trade is settled.
//
//   - mosaik replicates the order book and uses TLS 1.3. A trade counts as settled when a client's Watch shows it.
//   - JetStream has file streams with three replicas and SyncAlways, without TLS. Each message has an ID for deduplication and is
//     published asynchronously. Pull consumers fetch batches and acknowledge only the last message. The book is in the matcher's
//     memory only, and one message holds the new balances of a batch. A trade counts as settled when that message is acknowledged.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

var (
	rounds   = flag.Int("rounds", 3, "number of rounds")
	duration = flag.Duration("time", 2*time.Second, "duration of each measurement")
)

// pipeline is a running cluster with its stages.
type pipeline interface {
	// submit stores the orders of a gateway exactly once. n numbers the calls of that gateway from 1.
	submit(ctx context.Context, gateway string, n uint64, batch []Order) error
}

// run is the state that a measurement shares with its pipeline.
type run struct {
	dir string
	// stages tracks the goroutines of the pipeline, and fail stops them.
	stages sync.WaitGroup
	fail   context.CancelCauseFunc
	// closers run in reverse order once the stages have stopped.
	closers harness.Cleanup
	// settled and audited count trades. progress receives a value after one of them has changed.
	settled, audited atomic.Int64
	progress         chan struct{}

	pipeline
	// sent counts the orders, and calls the calls of each gateway.
	sent  atomic.Int64
	calls [maxGateways]uint64
}

// start runs a stage, whose end fails the measurement.
func (r *run) start(stage func() error) {
	r.stages.Go(func() { r.fail(fmt.Errorf("a stage has ended: %v", stage())) })
}

// count stores a number of trades.
func (r *run) count(counter *atomic.Int64, trades int64) {
	counter.Store(trades)
	chans.Signal(r.progress)
}

func (r *run) await(ctx context.Context, counter *atomic.Int64, trades int64) error {
	for counter.Load() < trades {
		if !chans.Wait(ctx, r.progress) {
			return context.Cause(ctx)
		}
	}
	return nil
}

const (
	// buyer places all buy orders. Each trade costs 1, so its balance counts the settled trades.
	buyer       = "buyer"
	sellers     = 100
	maxGateways = 64
	// pacedRate is the number of orders per second at which the latency is measured.
	pacedRate = 200
)

// order returns the order with a number from 1 on. Orders with even numbers buy.
func order(n int64) Order {
	if n%2 == 0 {
		return Order{Trader: buyer, Buy: true, Price: 1, Amount: 1}
	}
	return Order{Trader: fmt.Sprint("seller ", n/2%sellers), Price: 1, Amount: 1}
}

// send submits the next orders at a gateway, which must not be used concurrently.
func (r *run) send(ctx context.Context, gateway, size int) error {
	batch, before := make([]Order, size), r.sent.Add(int64(size))-int64(size)
	for i := range batch {
		batch[i] = order(before + int64(i) + 1)
	}
	r.calls[gateway]++
	return r.submit(ctx, fmt.Sprint("gateway ", gateway), r.calls[gateway], batch)
}

// drain waits until all trades are settled and audited, and checks that none has counted twice.
func (r *run) drain(ctx context.Context) error {
	if r.sent.Load()%2 == 1 {
		if err := r.send(ctx, 0, 1); err != nil {
			return err
		}
	}
	trades := r.sent.Load() / 2
	err := errors.Join(r.await(ctx, &r.settled, trades), r.await(ctx, &r.audited, trades))
	if settled := r.settled.Load(); err == nil && settled != trades {
		return fmt.Errorf("%d trades were settled instead of %d", settled, trades)
	}
	return err
}

// submitWhile lets gateways submit batches of a size, one after the other, while more returns true. It then drains the pipeline.
func (r *run) submitWhile(ctx context.Context, gateways, size int, more func() bool) error {
	err := harness.Concurrently(gateways, func(i int) (err error) {
		for err == nil && more() {
			err = r.send(ctx, i, size)
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.drain(ctx)
}

// throughput returns the orders per second of gateways that submit batches of a size.
func (r *run) throughput(ctx context.Context, gateways, size int) (float64, error) {
	start, before := time.Now(), r.sent.Load()
	err := r.submitWhile(ctx, gateways, size, func() bool { return time.Since(start) < *duration })
	return float64(r.sent.Load()-before) / time.Since(start).Seconds(), err
}

// latency returns the median latency in milliseconds of one gateway that submits pacedRate orders per second.
func (r *run) latency(ctx context.Context) (float64, error) {
	start, before := time.Now(), r.sent.Load()/2
	trades := max(int64(duration.Seconds()*pacedRate/2), 1)
	due := func(n int64) time.Time { return start.Add(time.Duration(n) * time.Second / pacedRate) }
	var gateway sync.WaitGroup
	defer gateway.Wait()
	gateway.Go(func() {
		for n := int64(1); n <= 2*trades && ctx.Err() == nil; n++ {
			time.Sleep(time.Until(due(n)))
			if err := r.send(ctx, 0, 1); err != nil {
				r.fail(err)
			}
		}
	})
	var latencies []float64
	for trade := int64(1); trade <= trades; trade++ {
		if err := r.await(ctx, &r.settled, before+trade); err != nil {
			return 0, err
		}
		latencies = append(latencies, time.Since(due(2*trade)).Seconds()*1000)
	}
	return report.Median(latencies), nil
}

// system is one of the compared pipelines.
type system struct {
	name string
	open func(context.Context, *run) (pipeline, error)
}

var systems = [...]system{{"mosaik", openMosaik}, {"JetStream", openJetStream}}

var rows = [...]struct {
	name, format string
	measure      func(*run, context.Context) (float64, error)
}{
	{fmt.Sprintf("median latency at %d orders/s, in ms", pacedRate), "%.1f", (*run).latency},
	{"orders/s, 64 gateways with single orders", "%.0f", func(r *run, ctx context.Context) (float64, error) { return r.throughput(ctx, maxGateways, 1) }},
	{"orders/s, 4 gateways with batches of 100", "%.0f", func(r *run, ctx context.Context) (float64, error) { return r.throughput(ctx, 4, 100) }},
}

// withSystem starts a system, calls use once all stages are running, and stops the system.
func withSystem(s system, use func(context.Context, *run) error) (err error) {
	r := &run{progress: make(chan struct{}, 1)}
	if r.dir, err = os.MkdirTemp("", "bench-pipeline-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute+10**duration)
	defer cancel()
	ctx, r.fail = context.WithCancelCause(ctx)
	defer func() {
		r.fail(nil)
		r.stages.Wait()
		r.closers.Run()
	}()
	r.pipeline, err = s.open(ctx, r)
	if err == nil { // One trade shows that all stages are running.
		err = r.send(ctx, 0, 2)
	}
	if err == nil {
		err = r.drain(ctx)
	}
	if err != nil {
		return err
	}
	return use(ctx, r)
}

// measure returns one result per row.
func measure(s system) (results [len(rows)]float64, err error) {
	err = withSystem(s, func(ctx context.Context, r *run) (err error) {
		for i := 0; i < len(rows) && err == nil; i++ {
			results[i], err = rows[i].measure(r, ctx)
			if err == nil {
				err = r.drain(ctx)
			}
		}
		return err
	})
	return results, err
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *rounds < 1 || *duration <= 0 {
		log.Fatal("-rounds and -time must be positive")
	}
	fmt.Printf("%s; load average %s at the start. Medians of %d rounds.\n\n", report.Host(), report.Load(), *rounds)
	var all [len(rows)][len(systems)][]float64
	for _, i := range harness.Turns(*rounds, len(systems)) {
		results, err := measure(systems[i])
		if err != nil {
			log.Fatalf("%s: %v", systems[i].name, err)
		}
		for row, result := range results {
			all[row][i] = append(all[row][i], result)
		}
	}
	fmt.Println("| | mosaik | JetStream | ratio |\n|---|---|---|---|")
	for i, row := range rows {
		ours, theirs := report.Median(all[i][0]), report.Median(all[i][1])
		fmt.Printf("| %s | "+row.format+" | "+row.format+" | %.2f |\n", row.name, ours, theirs, ours/theirs)
	}
}
