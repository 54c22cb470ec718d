// Command bench compares mosaik's streams with an embedded NATS server, and prints Markdown tables. Both systems carry
// the same payloads in one process, on loopback. The benchmarks are a separate module so that users of the library do
// not download a NATS server.
//
//	cd bench && go run . [-time 2s] [-sizes 100,1024] [-fan 1,16] [-rates 20000,200000] [-systems 'mosaik tcp,nats+tls']
//
// Both systems encode and decode a 100-byte struct with mosaik's codec, and pass other payloads as raw bytes. mosaik
// always uses TLS 1.3, so NATS is measured both with and without TLS. Producers and consumers share the host, so on a
// busy host the CPU time per delivery is more reliable than the rate.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

// quote is a struct of about 100 bytes.
type quote struct {
	Symbol                [8]byte
	Bid, Ask, Last        float64
	BidSize, AskSize, Vol uint32
	Time                  int64
	Seq                   uint64
	Venue                 [16]byte
	Flags                 uint32
	Note                  [16]byte
}

// system is one of the messaging systems under comparison.
type system interface {
	name() string
	// rate measures the throughput of items of the given size to the given number of consumers, for the duration d.
	rate(size, consumers int, d time.Duration) (result, error)
	// latency publishes structs at a fixed rate and records their latency in nanoseconds.
	latency(perSecond int, d time.Duration, h *hdrhistogram.Histogram) error
}

// result is the outcome of one measurement, excluding setup.
type result struct {
	deliveries int
	took, cpu  time.Duration
}

// structSize is the payload size that selects the quote struct instead of raw bytes.
const structSize = 100

func main() {
	log.SetFlags(0)
	duration := flag.Duration("time", 2*time.Second, "duration of each measurement")
	sizes := flag.String("sizes", "16,100,1024,65536", "payload sizes; 100 is a struct")
	fans := flag.String("fan", "1,4,16,64", "numbers of consumers")
	rates := flag.String("rates", "20000,200000", "items per second for the latency table; empty skips the table")
	names := flag.String("systems", "mosaik tcp,mosaik quic,mosaik local,nats,nats+tls", "systems to measure, in order (mosaik reuse is also available); the first is compared with the last two")
	profile := flag.String("cpuprofile", "", "write a profile to this file")
	flag.Parse()
	systems := selectSystems(*names)
	if *profile != "" {
		defer startProfile(*profile)()
	}
	fmt.Printf("%s; load average %s at the start; %v for each measurement.\n\n", report.Host(), report.Load(), *duration)

	fmt.Print("Million deliveries per second (CPU ns per delivery), and the advantage of the first system in rate (in CPU).\n\n")
	printHeader(systems, "payload x consumers")
	for _, size := range harness.Counts(*sizes) {
		for _, fan := range harness.Counts(*fans) {
			printRow(fmt.Sprintf("%s x %d", formatSize(size), fan), systems, func(s system) (speed, cost float64, text string) {
				r, err := s.rate(size, fan, *duration)
				if err != nil {
					return 0, 0, "failed: " + err.Error()
				}
				speed = float64(r.deliveries) / r.took.Seconds() / 1e6
				cost = float64(r.cpu) / float64(r.deliveries)
				return speed, cost, fmt.Sprintf("%s (%s)", formatRate(speed), report.Thousands(cost))
			})
		}
	}
	if *rates != "" {
		fmt.Print("\nLatency of structs, one consumer, us: p50 / p99 / max, and the advantage of the first system in p50.\n\n")
		printHeader(systems, "items per second")
	}
	for _, rate := range harness.Counts(*rates) {
		printRow(report.Thousands(float64(rate)), systems, func(s system) (speed, cost float64, text string) {
			h := hdrhistogram.New(100, int64(time.Minute), 3)
			if err := s.latency(rate, *duration, h); err != nil {
				return 0, 0, "failed: " + err.Error()
			}
			us := func(ns int64) float64 { return float64(ns) / 1e3 }
			return 1 / us(h.ValueAtQuantile(50)), 0, fmt.Sprintf("%s / %s / %s",
				report.Thousands(us(h.ValueAtQuantile(50))), report.Thousands(us(h.ValueAtQuantile(99))), report.Thousands(us(h.Max())))
		})
	}
	fmt.Printf("\nLoad average %s at the end.\n", report.Load())
}

// printHeader prints the header of a Markdown table.
func printHeader(systems []system, first string) {
	fmt.Printf("| %s |", first)
	for _, s := range systems {
		fmt.Printf(" %s |", s.name())
	}
	for _, other := range compared(systems) {
		fmt.Printf(" %s : %s |", systems[0].name(), other.name())
	}
	fmt.Printf("\n|%s\n", strings.Repeat("---|", 1+len(systems)+len(compared(systems))))
}

// compared returns the systems that the first system is compared with.
func compared(systems []system) []system { return systems[max(1, len(systems)-2):] }

// selectSystems returns the systems in a comma-separated list of names.
func selectSystems(names string) (out []system) {
	all := []system{mosaikOver("tcp"), mosaikOver("reuse"), mosaikOver("quic"), mosaikOver("local"), natsServer(false), natsServer(true)}
	for _, name := range strings.Split(names, ",") {
		i := slices.IndexFunc(all, func(s system) bool { return s.name() == name })
		if i < 0 {
			log.Fatalf("unknown system %q", name)
		}
		out = append(out, all[i])
	}
	return out
}

// startProfile starts a CPU profile and returns a function that stops it.
func startProfile(path string) (stop func()) {
	f, err := os.Create(path)
	if err == nil {
		err = pprof.StartCPUProfile(f)
	}
	if err != nil {
		log.Fatal(err)
	}
	return func() {
		pprof.StopCPUProfile()
		f.Close()
	}
}

// printRow measures each system once and prints a table row. The row compares the first system with the last two by
// speed and, if it was measured, by cost.
func printRow(what string, systems []system, measure func(system) (speed, cost float64, text string)) {
	fmt.Printf("| %s |", what)
	speeds, costs := make([]float64, len(systems)), make([]float64, len(systems))
	for i, s := range systems {
		runtime.GC()
		var text string
		speeds[i], costs[i], text = measure(s)
		fmt.Printf(" %s |", text)
	}
	for i := len(systems) - len(compared(systems)); i < len(systems); i++ {
		fmt.Printf(" %.2f", speeds[0]/speeds[i])
		if costs[0] > 0 {
			fmt.Printf(" (%.2f)", costs[i]/costs[0])
		}
		fmt.Print(" |")
	}
	fmt.Println()
}

func formatSize(n int) string {
	switch {
	case n == structSize:
		return "100 B struct"
	case n%1024 == 0:
		return fmt.Sprintf("%d KiB", n/1024)
	default:
		return fmt.Sprintf("%d B", n)
	}
}

// formatRate formats a rate with about three significant digits.
func formatRate(v float64) string {
	if v < 0.1 {
		return fmt.Sprintf("%.4f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// pace calls send perSecond times per second for the duration d.
func pace(perSecond int, d time.Duration, send func() error) error {
	start := time.Now()
	for sent := 0; ; {
		elapsed := time.Since(start)
		if elapsed > d {
			return nil
		}
		for due := int(elapsed.Seconds() * float64(perSecond)); sent < due; sent++ {
			if err := send(); err != nil {
				return err
			}
		}
		time.Sleep(50 * time.Microsecond)
	}
}
