// Command groups compares mosaik's groups with other Raft implementations: hashicorp/raft, dragonboat, etcd and NATS
// JetStream. Each system runs three members on loopback and replicates commands of 64 bytes. Each is configured as its
// documentation recommends, and its source file here cites that documentation. The output is a Markdown table with
// median rates and latencies, mean costs, and mosaik's advantage as a ratio with its 95% confidence interval.
//
//	cd bench && go run ./groups [-short] [-systems etcd,nats] [-rows 'memory|reads'] [-rounds 10] [-time 200ms] [-failovers 1]
//
// Each member is a separate process, and the callers run in one of them. The systems take turns in many short rounds of
// each row, because the host's speed varies by more than some of them differ. The rows with a fixed rate compare median
// latencies. The system "floor" only exchanges TLS messages and syncs files. In the failover and memory scenarios, each
// process links only its own system.
//
// In the "early commit" rows, mosaik uses groups.WithEarlyCommit, and the other systems are unchanged.
//
// In the "database" rows, mosaik and hashicorp/raft run the same bbolt database as their state machine. After each
// measurement, every member's database must hold exactly the acknowledged commands.
//
// To compare with an earlier release, copy this directory into a checkout of that release, build it there with -tags baseline,
// and pass the program to -baseline. It takes part in the throughput scenarios, always without early commit.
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
	paced    bool          // the rate is fixed
	cpu      time.Duration // CPU time of all members per call
	switches float64       // context switches of all members per call
	syncs    float64       // disk flushes per command
	took     time.Duration // failover or replay time
	memory   float64       // resident memory in MiB
}

// suite is a set of scenarios that share a cluster setup.
type suite struct {
	rows   []scenario
	rounds int
	start  func(system string) (runner, error)
}

// runner measures the scenarios of one suite on one system.
type runner interface {
	// measure returns errUnsupported if the system lacks the operation.
	measure(scenario) (measurement, error)
	close()
}

// run measures all rows until ctx is done. It logs errors, and does not repeat a row on a system after an error.
func (s suite) run(ctx context.Context, names []string) table {
	runners, errs := make([]runner, len(names)), make(map[cell]error)
	for i, system := range names {
		r, err := s.start(system)
		if err != nil {
			if !errors.Is(err, errUnsupported) {
				log.Printf("%s: %v", system, err)
			}
			continue
		}
		defer r.close()
		runners[i] = r
	}
	t := make(table)
	for round := range s.rounds {
		fmt.Fprintf(os.Stderr, "round %d of %d\n", round+1, s.rounds)
		for _, row := range s.rows {
			for turn := range names {
				i := (round + turn) % len(names)
				c := cell{row.name, names[i]}
				if runners[i] == nil || errs[c] != nil || ctx.Err() != nil {
					continue
				}
				m, err := runners[i].measure(row)
				errs[c] = err
				if err == nil {
					t[c] = append(t[c], m)
				} else if !errors.Is(err, errUnsupported) {
					log.Printf("%s, %s: %v", c.system, c.scenario, err)
				}
			}
		}
	}
	return t
}

// scenario is one row of the output table.
type scenario struct {
	name       string
	role       role // of the member that the callers use
	callers    int
	op         func(member, context.Context) error
	interval   time.Duration // between the starts of calls; zero for as many calls as possible
	busyWriter bool          // a further caller on the same member executes commands; the costs per call include them
}

func rowNames(suites []suite) (names []string) {
	for _, s := range suites {
		for _, r := range s.rows {
			names = append(names, r.name)
		}
	}
	return names
}

func main() {
	log.SetFlags(0)
	if len(os.Args) > 3 && os.Args[1] == "member" {
		if err := runMember(os.Args[2], os.Args[3]); err != nil {
			log.Fatal(err)
		}
		return
	}
	short := flag.Bool("short", false, "run two rounds without the failover and memory scenarios")
	chosen := flag.String("systems", "hashicorp,hashicorptls,dragonboat,etcd,nats,floor", "comma-separated systems to compare with; may be empty")
	rows := flag.String("rows", ".", "regular expression that selects rows by name")
	rounds := flag.Int("rounds", 10, "number of rounds of the throughput and replay scenarios")
	failovers := flag.Int("failovers", 1, "number of rounds of the failover and memory scenarios")
	duration := flag.Duration("time", 200*time.Millisecond, "duration of each measurement")
	disk := flag.String("dir", os.TempDir(), "directory for the logs of the rows on disk")
	baseline := flag.String("baseline", "", "`path` of this program built with an earlier release, to compare with")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q", flag.Arg(0))
	}
	if _, err := os.Stat(*disk); err != nil {
		log.Fatal("-dir: ", err)
	}
	if *short {
		*rounds, *failovers = 2, 0
	}
	names := []string{"mosaik"}
	if *baseline != "" {
		names = append(names, baselineSystem)
	}
	for name := range strings.FieldsFuncSeq(*chosen, func(r rune) bool { return r == ',' }) {
		if systems[name] == nil {
			log.Fatalf("unknown system %q", name)
		}
		names = append(names, name)
	}
	wanted, err := regexp.Compile(*rows)
	if err != nil {
		log.Fatal(err)
	}
	var suites []suite
	for _, dir := range []string{"", *disk} {
		for _, earlyCommit := range []bool{false, true} {
			suites = append(suites, suite{throughputScenarios(dir != "", earlyCommit), *rounds, clusterStarter(dir, *baseline, earlyCommit, *duration)})
		}
	}
	suites = append(suites,
		suite{slices.Clone(databaseScenarios), *rounds, databaseStarter(*disk, *duration, (*databaseRunner).warmUp)},
		suite{[]scenario{replayScenario}, *rounds, databaseStarter(*disk, *duration, (*databaseRunner).fillLog)},
		suite{slices.Clone(processScenarios), *failovers, build})
	if all := rowNames(suites); !slices.ContainsFunc(all, wanted.MatchString) {
		log.Fatalf("-rows %q matches none of these rows:\n%s", *rows, strings.Join(all, "\n"))
	}

	fmt.Printf("%s; load average %s at the start; %d rounds of %v.\n\n", report.Host(), report.Load(), *rounds, *duration)
	fmt.Print("Cells show the medians of the rate and of the p50 and p99 latency, the mean costs per call, and in bold mosaik's advantage.\n\n")
	// After an interrupt, the results so far are still printed.
	interrupted, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	for _, s := range suites {
		s.rows = slices.DeleteFunc(s.rows, func(r scenario) bool { return !wanted.MatchString(r.name) })
		if len(s.rows) > 0 && s.rounds > 0 && interrupted.Err() == nil {
			s.run(interrupted, names).print(s.rows, names)
		}
	}
	if interrupted.Err() != nil {
		fmt.Println("The run was interrupted, so the results are incomplete.")
	}
	fmt.Printf("Load average %s at the end.\n", report.Load())
}
