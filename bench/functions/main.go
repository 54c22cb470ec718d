// Command functions compares mosaik's function calls with NATS request/reply and gRPC, and prints a Markdown table.
// Each call echoes 64 bytes between a client and a server in one process, on loopback, with TLS 1.3.
//
//	cd bench && go run ./functions [-time 2s] [-rounds 3] [-callers 1,50]
//
// The systems alternate within each round and the table shows medians, because the host is rarely idle.
package main

import (
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

// system is one of the RPC systems under comparison.
type system struct {
	name string
	// start sets up a client and a server, and registers their shutdown with c. call makes one echo request.
	start func(c *harness.Cleanup) (call func(string) (string, error), err error)
}

// result is the outcome of one measurement.
type result struct {
	perSecond float64
	p50, p99  time.Duration
	cpu       time.Duration // CPU time per call, client and server together
}

func main() {
	log.SetFlags(0)
	duration := flag.Duration("time", 2*time.Second, "duration of each measurement")
	rounds := flag.Int("rounds", 3, "number of measurements per row")
	callers := flag.String("callers", "1,50", "comma-separated numbers of concurrent callers")
	flag.Parse()
	systems := []system{{"mosaik", startMosaik}, {"NATS", startNATS}, {"gRPC", startGRPC}}
	fmt.Printf("%s; load average %s at the start; medians of %d rounds of %v.\n\n", report.Host(), report.Load(), *rounds, *duration)
	fmt.Print("| callers | system | calls/s | p50 | p99 | CPU per call | ours: calls/s | ours: p50 | ours: CPU |\n|---|---|---|---|---|---|---|---|---|\n")
	for _, n := range harness.Counts(*callers) {
		all := make([][]result, len(systems))
		for range *rounds {
			for i, s := range systems {
				r, err := measure(s, n, *duration)
				if err != nil {
					log.Fatalf("%s: %v", s.name, err)
				}
				all[i] = append(all[i], r)
			}
		}
		ours := median(all[0])
		for i, s := range systems {
			r := median(all[i])
			fmt.Printf("| %d | %s | %s | %d us | %d us | %.1f us |", n, s.name, report.Thousands(r.perSecond), r.p50.Microseconds(), r.p99.Microseconds(), float64(r.cpu)/1e3)
			if i == 0 {
				fmt.Println(" | | |")
				continue
			}
			fmt.Printf(" %.1f times | %.1f times shorter | %.1f times less |\n", ours.perSecond/r.perSecond, float64(r.p50)/float64(ours.p50), float64(r.cpu)/float64(ours.cpu))
		}
	}
}

// median returns the median of each field.
func median(rs []result) result {
	return result{
		perSecond: report.MedianOf(rs, func(r result) float64 { return r.perSecond }),
		p50:       report.MedianOf(rs, func(r result) time.Duration { return r.p50 }),
		p99:       report.MedianOf(rs, func(r result) time.Duration { return r.p99 }),
		cpu:       report.MedianOf(rs, func(r result) time.Duration { return r.cpu }),
	}
}

// measure runs the given number of concurrent callers against s for the duration d.
func measure(s system, callers int, d time.Duration) (result, error) {
	var c harness.Cleanup
	defer c.Run()
	call, err := s.start(&c)
	if err != nil {
		return result{}, err
	}
	text := strings.Repeat("x", 64)
	for range 200 {
		if got, err := call(text); err != nil || got != text {
			return result{}, fmt.Errorf("echo returned %q: %w", got, err)
		}
	}
	times := make([][]time.Duration, callers)
	start, cpu := time.Now(), harness.CPUTime()
	err = harness.Concurrently(callers, func(i int) error {
		for last := time.Now(); last.Sub(start) < d; {
			if _, err := call(text); err != nil {
				return err
			}
			now := time.Now()
			times[i] = append(times[i], now.Sub(last))
			last = now
		}
		return nil
	})
	took, used := time.Since(start), harness.CPUTime()-cpu
	if err != nil {
		return result{}, err
	}
	all := slices.Concat(times...)
	slices.Sort(all)
	n := len(all)
	return result{perSecond: float64(n) / took.Seconds(), p50: all[n/2], p99: all[n*99/100], cpu: used / time.Duration(n)}, nil
}
