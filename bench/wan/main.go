// Command wan compares mosaik with etcd, NATS and plain TCP on emulated wide-area links, and prints a Markdown table of
// medians. It needs Linux with network namespaces, TUN devices and iproute2.
//
//	cd bench && go run ./wan [-rtt 80,250] [-rows 'read|replay'] [-systems mosaik,etcd] [-rounds 3] [-time 6s]
//
// Each measurement creates three sites, which are network namespaces without a route out. Each pair of sites has a link
// of 100 Mbit/s without random loss, whose queue holds one round trip of data. TCP uses CUBIC, with the host's limits
// for its buffers. Each node is a process. All systems except plain TCP use TLS, and sync a write on a quorum; TMPDIR
// selects the disk. The source file of each system gives its settings.
//
// The rows are defined as follows:
//   - Writes and reads are medians of nine sequential calls with 64 bytes, in the process of one of three voters.
//   - Failover is the time from disconnecting the leader's site until the first successful write at another site. It
//     varies between rounds, because election timeouts are random.
//   - Streams and replays send 1 KiB items from one server to a client at another site, and are measured after a warm-
//     up. NATS uses its core for the stream, and JetStream for the replay. The stream then continues beside 100 echo
//     calls per second, which share its connection only in mosaik. A new client needs about 20 round trips to connect
//     and to reach that rate, so a short transfer is slower.
//   - Workers and cursors have handlers that do nothing. Each worker takes one item at a time, and a cursor waits for
//     the acknowledgement of each batch. NATS uses durable pull consumers, and does not sync their state.
//
// In the "early commit" rows, mosaik uses collections.WithEarlyCommit, and the other systems are unchanged.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

var (
	rttList    = flag.String("rtt", "80,250", "round trips between the sites, in milliseconds")
	rowPattern = flag.String("rows", "", "regular expression that selects rows")
	systemList = flag.String("systems", "mosaik,etcd,nats,tcp", "systems to compare")
	rounds     = flag.Int("rounds", 3, "number of rounds")
	period     = flag.Duration("time", 6*time.Second, "duration of a transfer's warm-up, and of each measurement during the transfer")
)

// systems holds the roles that each system supports.
var systems = map[string]roles{"mosaik": mosaikRoles, "etcd": etcdRoles, "nats": natsRoles, "tcp": tcpRoles}

func main() {
	harness.Main(func(ctx context.Context) error {
		if config := os.Getenv(nodeEnv); config != "" {
			return runNode(ctx, config)
		}
		os.Exit(netlab.Main(func() int {
			if err := run(ctx); err != nil {
				log.Print(err)
				return 1
			}
			return 0
		}))
		return nil
	})
}

// run measures the selected rows. If some measurements fail, it prints the others and returns the errors.
func run(ctx context.Context) error {
	selected, err := regexp.Compile(*rowPattern)
	if err != nil {
		return err
	}
	t := &table{systems: strings.Split(*systemList, ","), values: make(map[cell][]float64)}
	for _, ms := range harness.Counts(*rttList) {
		t.rtts = append(t.rtts, time.Duration(ms)*time.Millisecond)
	}
	for _, name := range t.systems {
		if systems[name] == nil {
			return fmt.Errorf("unknown system %q", name)
		}
	}
	if *rounds < 1 || *period <= 0 || len(t.rtts) == 0 {
		return errors.New("-rounds, -time and -rtt must be positive")
	}
	if !netlab.Private() {
		return errors.New("network namespaces are not available")
	}
	host := fmt.Sprintf("%s; load average %s at the start.", report.Host(), report.Load())
	var errs []error
	for _, s := range scenarios {
		s.rows = slices.DeleteFunc(slices.Clone(s.rows), func(r row) bool { return !selected.MatchString(r.name) })
		if len(s.rows) > 0 {
			t.rows = append(t.rows, s.rows...)
			errs = append(errs, measure(ctx, s, t))
		}
	}
	if len(t.rows) == 0 {
		return fmt.Errorf("no row matches %q", *rowPattern)
	}
	fmt.Printf("%s\n\n%s", host, t)
	return errors.Join(append(errs, ctx.Err())...)
}

// measure runs all rounds of a scenario with each round trip and system of t, and adds the results to t.
func measure(ctx context.Context, s scenario, t *table) error {
	var setups []setup
	for _, rtt := range t.rtts {
		for _, name := range t.systems {
			if systems[name][s.role] != nil {
				setups = append(setups, setup{name, rtt})
			}
		}
	}
	errs := make([]error, len(setups))
	var labs sync.WaitGroup
	started := 0
	for round, i := range harness.Turns(*rounds, len(setups)) {
		if ctx.Err() != nil {
			break
		}
		log.Printf("round %d: %s, %s", round, s.role, setups[i])
		labs.Go(func() {
			results, err := runLab(ctx, setups[i], s)
			if err != nil {
				errs[i] = fmt.Errorf("%s, %s: %w", s.role, setups[i], err)
			}
			t.add(setups[i], results)
		})
		started++
		if !s.concurrent || started%len(setups) == 0 {
			labs.Wait()
		}
	}
	labs.Wait()
	return errors.Join(errs...)
}
