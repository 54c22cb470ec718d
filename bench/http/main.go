// Command http compares the HTTP API of "mosaik node" with etcd's HTTP gateway, and prints the medians and ratios as a
// Markdown table.
//
//	cd bench && go run ./http [-rounds 3] [-time 3s]
//
// Each system runs as three processes on loopback, with default settings and their data in a temporary directory.
// TMPDIR selects the disk; it must not be a tmpfs. Both sync a write on a quorum before they acknowledge it, and both
// serve plain HTTP/1.1. mosaik also encrypts the traffic between its nodes and checks a bearer token. The systems
// alternate within each round. The command runs only on Linux.
//
// Requests use 1,000 keys with 64-byte values, and all gets are linearizable. 64 connections are spread evenly over the
// members. A single connection spends a third of the time at each member, so the leader's position does not matter.
//
// The rows with an idempotency key show what the Python and JavaScript clients send. etcd has no such keys, so these rows
// are compared with its plain puts.
//
// With -memory, the command instead writes 400 MB through one member, and compares the peak memory with etcd and NATS.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/server/v3/etcdmain"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

var (
	rounds   = flag.Int("rounds", 3, "number of rounds")
	duration = flag.Duration("time", 3*time.Second, "duration of each measurement")
	memory   = flag.Bool("memory", false, "compare the memory instead of the rates")
)

// row is one measurement.
type row struct {
	operation   operation
	connections int
}

var rows = []row{{put, 1}, {put, 64}, {keyedPut, 1}, {keyedPut, 64}, {get, 1}, {get, 64}}

func main() {
	if len(os.Args) > 1 && os.Args[1] == etcdArgument {
		etcdmain.Main(os.Args[1:])
		return
	}
	if len(os.Args) > 1 && os.Args[1] == natsArgument {
		if err := serveNATS(os.Args[2:]); err != nil {
			log.Fatal(err)
		}
		return
	}
	harness.Main(run)
}

func run(ctx context.Context) error {
	if *rounds < 1 || *duration <= 0 {
		return errors.New("-rounds and -time must be positive")
	}
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return err
	}
	command := filepath.Join(dir, "mosaik")
	if err := harness.BuildMosaik(ctx, command); err != nil {
		return err
	}

	fmt.Printf("%s; load average %s at the start.\n", report.Host(), report.Load())
	if *memory {
		return compareMemory(ctx, command)
	}
	systems := []system{mosaikSystem(command), etcdSystem()}
	rates := []map[row][]float64{{}, {}}
	for _, i := range harness.Turns(*rounds, len(systems)) {
		if err := measureAll(ctx, systems[i], dir, rates[i]); err != nil {
			return fmt.Errorf("%s: %w", systems[i].name, err)
		}
	}

	fmt.Printf("\nMedians of %d rounds, in requests per second.\n\n", *rounds)
	fmt.Print("| request | connections | mosaik | etcd | ratio |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		ours, theirs := report.Median(rates[0][r]), report.Median(rates[1][r])
		fmt.Printf("| %s | %d | %s | %s | %.2f |\n", r.operation, r.connections, report.Thousands(ours), report.Thousands(theirs), ours/theirs)
	}
	return nil
}

// measureAll starts a new cluster and appends the rate of each row to rates.
func measureAll(ctx context.Context, s system, parent string, rates map[row][]float64) error {
	dir, err := os.MkdirTemp(parent, s.name)
	if err != nil {
		return err
	}
	var c harness.Cleanup
	defer c.Run()
	addresses, err := s.start(ctx, dir, c.Add)
	if err != nil {
		return err
	}
	if err := fill(s, addresses[0]); err != nil {
		return err
	}
	for _, r := range rows {
		rate, err := measure(ctx, s, addresses, r)
		if err != nil {
			return fmt.Errorf("%s: %w", r.operation, err)
		}
		log.Printf("%s, %s, %d connections: %.0f/s", s.name, r.operation, r.connections, rate)
		rates[r] = append(rates[r], rate)
	}
	return nil
}
