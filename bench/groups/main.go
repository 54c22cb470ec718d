// Command groups compares mosaik's groups with other Raft implementations: hashicorp/raft, dragonboat, etcd and NATS
// JetStream. Each system runs three members on loopback and replicates commands of 64 bytes. Each is configured as its
// documentation recommends, and its source file here cites that documentation. The output is a Markdown table with
// medians and with mosaik's advantage as a ratio.
//
//	cd bench && go run ./groups [-short] [-systems etcd,nats] [-rows 'memory|reads'] [-rounds 3] [-time 1s]
//
// Within a round, all systems run one suite before the next suite starts, so that changes in the host's speed affect
// them equally. The members run in this process, except in the failover and memory scenarios. There, each member is a
// separate process that links only its own system.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/bench/report"
)

// measurement is the result of one run of a scenario. Fields that do not apply to the scenario are zero.
type measurement struct {
	rate     float64 // calls per second
	p50, p99 time.Duration
	syncs    float64       // disk flushes per command
	took     time.Duration // failover time
	memory   float64       // resident memory in MiB
}

// suite is a set of scenarios that share a cluster setup.
type suite struct {
	name string
	rows []scenario
	run  func(ctx context.Context, system string, rows []scenario, record func(scenario, measurement, error))
}

// scenario is one row of the output table.
type scenario struct {
	name    string
	member  int // index of the member that the callers use: 0 is the leader; see also keyLeader
	callers int
	op      func(member, context.Context) error
}

func main() {
	log.SetFlags(0)
	if len(os.Args) > 3 && os.Args[1] == "member" {
		log.Fatal(runMember(os.Args[2], os.Args[3]))
	}
	short := flag.Bool("short", false, "run one short round without the multi-process scenarios; takes under two minutes")
	chosen := flag.String("systems", "hashicorp,hashicorptls,dragonboat,etcd,nats", "comma-separated systems to compare with")
	rows := flag.String("rows", ".", "regular expression that selects rows by name")
	rounds := flag.Int("rounds", 3, "number of rounds")
	duration := flag.Duration("time", time.Second, "duration of each measurement")
	disk := flag.String("dir", os.TempDir(), "directory for the logs of the rows on disk")
	flag.Parse()
	if *short {
		*rounds, *duration = 1, 200*time.Millisecond
	}
	names := []string{"mosaik"}
	for name := range strings.SplitSeq(*chosen, ",") {
		if systems[name] == nil {
			log.Fatalf("unknown system %q", name)
		}
		names = append(names, name)
	}
	wanted, err := regexp.Compile(*rows)
	if err != nil {
		log.Fatal(err)
	}
	suites := []suite{{"memory", throughputScenarios("memory"), inProcess("", *duration)}, {"disk", throughputScenarios("disk"), inProcess(*disk, *duration)}}
	if !*short {
		suites = append(suites, suite{"processes", slices.Clone(processScenarios), inProcesses})
	}

	fmt.Printf("%s; load average %s at the start; %d rounds of %v.\n\n", report.Host(), report.Load(), *rounds, *duration)
	t := make(table)
	// After an interrupt, the results so far are still printed.
	interrupted, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	for round := range *rounds {
		for i := range suites {
			k := &suites[i]
			k.rows = slices.DeleteFunc(k.rows, func(r scenario) bool { return !wanted.MatchString(r.name) })
			for _, system := range names {
				if len(k.rows) == 0 || interrupted.Err() != nil {
					continue
				}
				fmt.Fprintf(os.Stderr, "round %d of %d: %s, %s\n", round+1, *rounds, k.name, system)
				runtime.GC()
				k.run(context.Background(), system, k.rows, func(r scenario, f measurement, err error) {
					if err != nil && !errors.Is(err, errUnsupported) {
						fmt.Fprintf(os.Stderr, "%s, %s: %v\n", system, r.name, err)
					} else if err == nil {
						t[cell{r.name, system}] = append(t[cell{r.name, system}], f)
					}
				})
			}
		}
	}
	for _, k := range suites {
		t.print(k.rows, names)
	}
	fmt.Printf("Load average %s at the end.\n", report.Load())
}
