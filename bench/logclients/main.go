// Command logclients compares a log in the Python and JavaScript clients with a JetStream stream in nats-py and nats.js.
// It prints the medians of the rates and of the clients' CPU time as a Markdown table.
//
//	cd bench && go run ./logclients [-rounds 5] [-warmup 300ms] [-time 1s] [-only 'Python.*append'] [-base DIR]
//
// The command needs Linux, Python with pip, and Node.js with npm. It installs the NATS clients in a temporary directory,
// in the versions of requirements.txt and package.json. The data is in the same directory; TMPDIR selects the disk, which
// must not be a tmpfs.
//
// Both systems keep three replicas on loopback and sync each write. mosaik runs as three "mosaik node" processes, and the
// NATS servers run in this process with SyncAlways. A client uses only the server that leads the log, or the stream and
// its consumer, and does not use TLS. The systems alternate within each round.
//
// Each system has one driver process for each language. A driver connects, warms up, and then measures its rate and the CPU
// time of its process. The table omits round 0, because Node.js takes several seconds to optimize a client's code.
//
// The items are JSON objects of about 140 bytes, which the drivers encode and decode. The workloads are:
//   - Append: each task appends one item and waits for the acknowledgment.
//   - Ordered reader: a cursor reads a backlog, and commits after each batch of 1,000 items. JetStream has a durable pull
//     consumer with AckAll, whose client waits for the confirmation of each batch. An ordered consumer of JetStream would
//     not store its position.
//   - Shared workers: the handlers of a worker group process a backlog. JetStream has a durable pull consumer with
//     AckExplicit, whose client requests 100 messages at once, and whose handlers wait for the confirmation of each
//     acknowledgment.
//   - Queue: the same handlers process the backlog of a mosaik queue.
//
// The drivers check that readers receive the items in order, and that workers receive no item twice. After each
// measurement, this command checks that the servers have recorded as many items as the driver has counted.
package main

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/bench/server"
)

var (
	rounds   = flag.Int("rounds", 5, "number of rounds after the warm-up round")
	warmup   = flag.Duration("warmup", 300*time.Millisecond, "duration of the warm-up before each measurement")
	duration = flag.Duration("time", time.Second, "duration of each measurement")
	items    = flag.Int("items", 400_000, "number of items in the backlog of readers and workers")
	jobs     = flag.Int("jobs", 30_000, "number of jobs in the backlog of the queue")
	only     = flag.String("only", "", "measure only the rows that match this `regexp`, such as 'Python.*append'")
	base     = flag.String("base", "", "also measure the command and the clients of the mosaik source tree in this `directory`")
	python   = flag.String("python", "python3", "name or absolute path of the Python interpreter")
)

//go:embed driver.py driver.mjs requirements.txt package.json
var files embed.FS

// kind selects the code that a driver runs.
type kind string

const (
	appendKind  kind = "append"
	cursorKind  kind = "cursor"
	workersKind kind = "workers"
	queueKind   kind = "queue"
)

// The names of the logs, streams and queues.
const (
	appendLog  = "appends"
	backlogLog = "backlog"
	jobQueue   = "jobs"
)

type workload struct {
	name   string
	kind   kind
	source string
	tasks  int
}

var workloads = []workload{
	{"append, 1 task", appendKind, appendLog, 1},
	{"append, 100 tasks", appendKind, appendLog, 100},
	{"ordered reader", cursorKind, backlogLog, 1},
	{"shared workers, 100 handlers", workersKind, backlogLog, 100},
	{"queue, 100 handlers", queueKind, jobQueue, 100},
}

// row is a workload in one language, with the results of each system by its name.
type row struct {
	workload
	language string
	results  map[string][]result
}

// cluster is the servers of one system.
type cluster interface {
	// prepare creates what the task needs, and sets the fields that depend on the system.
	prepare(context.Context, *task) error
	// count returns the servers' total of the items that were appended to the task's source, or acknowledged by its consumer.
	count(context.Context, *task) (int, error)
	// remove deletes the task's cursor, worker group or JetStream consumer.
	remove(context.Context, *task) error
}

// system is a cluster with its drivers.
type system struct {
	cluster
	name    string
	drivers map[string]*server.Driver // by language
}

// The names of the languages and of the systems.
const (
	pythonName = "Python"
	nodeName   = "Node.js"

	mosaikName    = "mosaik"
	jetStreamName = "JetStream"
	baseName      = "base"
)

// item returns the JSON value with the given row number.
func item(row int) json.RawMessage {
	return fmt.Appendf(nil, `{"row":%d,"order":"A-20481","customer":"c-7731","product":"lamp","warehouse":"north",`+
		`"time":"2026-03-01T10:00:00Z","quantity":2,"cents":4990}`, row)
}

func main() { harness.Main(run) }

func run(ctx context.Context) error {
	if *rounds < 1 || *items < 1 || *jobs < 1 || *duration <= 0 || *warmup < 0 {
		return errors.New("-rounds, -items, -jobs and -time must be positive, and -warmup must not be negative")
	}
	rows, err := selectRows()
	if err != nil {
		return err
	}
	var c harness.Cleanup
	defer c.Run()
	systems, err := startSystems(ctx, &c)
	if err != nil {
		return err
	}

	fmt.Printf("%s; load average %s at the start.\n", report.Host(), report.Load())
	for round := range *rounds + 1 {
		for _, r := range rows {
			for turn := range systems {
				s := systems[(round+turn)%len(systems)]
				if r.kind == queueKind && s.name == jetStreamName {
					continue
				}
				label := fmt.Sprintf("round %d, %s, %s, %s", round, r.language, r.name, s.name)
				got, err := measure(ctx, s, r)
				if err != nil {
					return fmt.Errorf("%s: %w", label, err)
				}
				log.Printf("%s: %.0f/s, %.1f µs, for %.1f s", label, got.rate(), got.cost(), got.Seconds)
				if round > 0 {
					r.results[s.name] = append(r.results[s.name], got)
				}
			}
		}
	}
	printTable(rows, systems)
	return nil
}

// selectRows returns the rows that match -only.
func selectRows() (rows []row, err error) {
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	for _, language := range []string{pythonName, nodeName} {
		for _, w := range workloads {
			if pattern.MatchString(language + ", " + w.name) {
				rows = append(rows, row{w, language, map[string][]result{}})
			}
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("-only %q matches no row", *only)
	}
	return rows, nil
}

// startSystems installs the drivers and the clients in one directory for each system, and starts the servers and
// the drivers.
func startSystems(ctx context.Context, c *harness.Cleanup) (systems []system, err error) {
	names := []string{mosaikName, jetStreamName}
	if *base != "" {
		names = append(names, baseName)
	}
	for _, name := range names {
		s := system{name: name, drivers: map[string]*server.Driver{}}
		dir, err := c.TempDir()
		if err != nil {
			return nil, err
		}
		if err := os.CopyFS(dir, files); err != nil {
			return nil, err
		}
		switch name {
		case mosaikName:
			s.cluster, err = startMosaik(ctx, "..", dir, c)
		case baseName:
			s.cluster, err = startMosaik(ctx, *base, dir, c)
		case jetStreamName:
			s.cluster, err = startJetStream(ctx, dir, c)
		}
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", name, err)
		}
		for language, args := range map[string][]string{pythonName: {*python, "-B", "driver.py"}, nodeName: {"node", "driver.mjs"}} {
			s.drivers[language], err = server.StartDriver(dir, args, c.Add)
			if err != nil {
				return nil, err
			}
		}
		systems = append(systems, s)
	}
	return systems, nil
}

// measure runs one task, and checks the driver's count against the servers' count.
func measure(ctx context.Context, s system, r row) (got result, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute+*warmup+*duration)
	defer cancel()
	t := &task{
		Kind: r.kind, Source: r.source, Consumer: fmt.Sprint("c", time.Now().UnixNano()), Tasks: r.tasks,
		Item: item(0), Warmup: warmup.Seconds(), Seconds: duration.Seconds(),
	}
	if err := s.prepare(ctx, t); err != nil {
		return got, err
	}
	before, err := s.count(ctx, t)
	if err != nil {
		return got, err
	}
	if err := s.drivers[r.language].Run(ctx, t, &got); err != nil {
		return got, err
	}
	if got.Seconds < t.Seconds/2 {
		return got, fmt.Errorf("the backlog of %d items lasted for only %.2f s after the warm-up: raise -items or -jobs", t.Backlog, got.Seconds)
	}
	checking, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err = server.Poll(checking, func() error {
		after, err := s.count(ctx, t)
		if err == nil && after-before != got.Total {
			err = fmt.Errorf("the driver has counted %d items, and the servers %d", got.Total, after-before)
		}
		return err
	})
	if err == nil && t.Source == backlogLog {
		err = s.remove(ctx, t)
	}
	return got, err
}
