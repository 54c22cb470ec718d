// Command workers compares the Python and JavaScript clients with Celery, Dramatiq and BullMQ, and Celery on mosaik with
// Celery on Redis. It prints the medians as a Markdown table.
//
//	apt-get install redis-server
//	pip install 'celery[redis]' 'dramatiq[redis]'
//	npm install --prefix DIR bullmq ioredis
//	cd bench && go run ./workers -modules DIR/node_modules [-python python3] [-rounds 1] [-jobs 3000] [-samples 100] [-quiet 3] [-only Celery]
//
// mosaik runs as three "mosaik node" processes, which sync each write on a quorum. The other systems use one Redis server
// with "appendfsync always". All data is in a temporary directory; TMPDIR selects the disk, which must not be a tmpfs. The
// systems alternate within each round. The command runs only on Linux.
//
// The first node leads all collections. The producer uses only the second node, and a worker only the second or the third.
//
// Each job has a payload of 200 bytes and a handler that returns at once. A driver starts the worker as a separate
// process, and measures:
//   - Jobs per second from a prefilled queue, between the starts of the handlers at a tenth of the jobs and of the last job.
//     No system keeps results here, and all acknowledge a job after its handler has returned.
//   - The time from the start of a push until the producer has the result, for one job at a time. The worker uses the
//     producer's node, then the other follower, and then the producer's node with 11 s before each job. That is more than a
//     third of mosaik's default lease. Redis has only one server, so its first two measurements are the same.
//
// Systems that are compared have the same concurrency. Celery and Dramatiq keep their default prefetching. Dramatiq polls
// for jobs and results, with its default backoff.
package main

import (
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/mosaikcluster"
	"github.com/mosaik-go/mosaik/bench/report"
	"github.com/mosaik-go/mosaik/bench/server"
)

var (
	rounds  = flag.Int("rounds", 1, "number of rounds")
	jobs    = flag.Int("jobs", 3000, "number of jobs in each throughput measurement; Node.js runs five times as many")
	samples = flag.Int("samples", 100, "number of jobs in each latency measurement")
	quiet   = flag.Int("quiet", 3, "number of jobs in the latency measurement on a quiet queue; each takes 11 s")
	only    = flag.String("only", "", "measure only the systems whose name contains this `text`")
	python  = flag.String("python", "python3", "Python interpreter that has Celery and Dramatiq")
	modules = flag.String("modules", "node_modules", "`directory` that has BullMQ")
	command = flag.String("mosaik", "", "the mosaik command (default: build it)")
)

//go:embed driver.py driver.mjs
var drivers embed.FS

// system is a library with the configuration of its worker. baseline is the id of the system that it is compared with.
type system struct{ name, worker, driver, id, baseline string }

var allSystems = []system{
	{"mosaik, Python", "8 processes", "driver.py", "processes", "celery-redis"},
	{"Celery on mosaik", "8 processes", "driver.py", "celery-mosaik", "celery-redis"},
	{"Celery on Redis", "8 processes", "driver.py", "celery-redis", ""},
	{"mosaik, Python", "32 threads", "driver.py", "threads", "dramatiq"},
	{"Dramatiq", "32 threads", "driver.py", "dramatiq", ""},
	{"mosaik, Node.js", "100 handlers", "driver.mjs", "mosaik", "bullmq"},
	{"BullMQ", "100 handlers", "driver.mjs", "bullmq", ""},
}

// situations names the latency measurements, in the order in which a driver prints them.
var situations = [...]string{"one follower", "two followers", "quiet queue"}

func main() { harness.Main(run) }

func run(ctx context.Context) error {
	if *rounds < 1 || *jobs < 10 || *samples < 1 || *quiet < 1 {
		return errors.New("-rounds, -samples and -quiet must be at least 1, and -jobs at least 10")
	}
	systems := slices.DeleteFunc(slices.Clone(allSystems), func(s system) bool { return !strings.Contains(s.name, *only) })
	if len(systems) == 0 {
		return fmt.Errorf("-only %q matches no system", *only)
	}
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return err
	}
	if err := install(ctx, dir); err != nil {
		return err
	}
	env, err := startServers(ctx, dir, slices.ContainsFunc(systems, func(s system) bool { return s.baseline == "" }), c.Add)
	if err != nil {
		return err
	}

	fmt.Printf("%s; load average %s at the start.\n", report.Host(), report.Load())
	rates, latencies := make([][]float64, len(systems)), make([][len(situations)][]float64, len(systems))
	for round, i := range harness.Turns(*rounds, len(systems)) {
		rate, latency, err := measure(ctx, systems[i], dir, env)
		if err != nil {
			return fmt.Errorf("%s: %w", systems[i].name, err)
		}
		log.Printf("round %d, %s, %s: %.0f/s, %.2f ms", round, systems[i].name, systems[i].worker, rate, latency)
		rates[i] = append(rates[i], rate)
		for k := range situations {
			latencies[i][k] = append(latencies[i][k], latency[k])
		}
	}
	fmt.Printf("\nMedians of %d rounds. In parentheses is mosaik's advantage over the next system on Redis, as a factor; below 1, mosaik is behind.\n\n", *rounds)
	fmt.Printf("| system | worker | jobs/s | push to result, p50: %s |\n|---|---|---|%s\n", strings.Join(situations[:], " | "), strings.Repeat("---|", len(situations)))
	for i, s := range systems {
		baseline := slices.IndexFunc(systems, func(other system) bool { return other.id == s.baseline })
		rate := report.Median(rates[i])
		fmt.Printf("| %s | %s | %s", s.name, s.worker, report.Thousands(rate))
		if baseline >= 0 {
			fmt.Printf(" (%.2f)", rate/report.Median(rates[baseline]))
		}
		for k := range situations {
			latency := report.Median(latencies[i][k])
			fmt.Printf(" | %.2f ms", latency)
			if baseline >= 0 {
				fmt.Printf(" (%.2f)", report.Median(latencies[baseline][k])/latency)
			}
		}
		fmt.Println(" |")
	}
	return nil
}

// install puts the drivers, the clients and, unless it is given, the command into dir.
func install(ctx context.Context, dir string) error {
	errs := []error{os.CopyFS(dir, drivers)}
	for name, target := range map[string]string{"mosaik": "../web/clients/python/mosaik", "mosaik.mjs": "../web/clients/mosaik.mjs", "node_modules": *modules} {
		path, err := filepath.Abs(target)
		errs = append(errs, err, os.Symlink(path, filepath.Join(dir, name)))
	}
	if *command == "" {
		*command = filepath.Join(dir, "mosaik-command")
		errs = append(errs, harness.BuildMosaik(ctx, *command))
	}
	return errors.Join(errs...)
}

// startServers starts the nodes and optionally Redis, and returns the environment with which a driver finds them.
func startServers(ctx context.Context, dir string, withRedis bool, onStop func(func())) ([]string, error) {
	urls, err := mosaikcluster.Start(ctx, *command, dir, onStop)
	if err != nil {
		return nil, err
	}
	port, err := server.FreePort()
	if err != nil {
		return nil, err
	}
	if withRedis {
		cmd := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", fmt.Sprint(port), "--dir", dir, "--save", "",
			"--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
		if err := server.Start(ctx, cmd, nil, onStop, server.Listens(fmt.Sprint("127.0.0.1:", port))); err != nil {
			return nil, err
		}
	}
	// A client with several URLs would move to any node that wins a hedged request.
	return append(os.Environ(), "LEADER_URL="+urls[0], "MOSAIK_WEB_URL="+urls[1], "OTHER_FOLLOWER_URL="+urls[2],
		"MOSAIK_WEB_TOKEN="+mosaikcluster.Token, fmt.Sprint("REDIS_PORT=", port), "PYTHONDONTWRITEBYTECODE=1"), nil
}

// measure runs a driver, which prints the jobs per second and the median latency of each situation in milliseconds.
func measure(ctx context.Context, s system, dir string, env []string) (rate float64, latency [len(situations)]float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute+time.Duration(*quiet)*15*time.Second)
	defer cancel()
	interpreter, count := *python, *jobs
	if s.driver == "driver.mjs" {
		interpreter, count = "node", 5*count
	}
	cmd := exec.CommandContext(ctx, interpreter, s.driver)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(slices.Clip(env), "SYSTEM="+s.id, fmt.Sprint("JOBS=", count), fmt.Sprint("SAMPLES=", *samples), fmt.Sprint("QUIET=", *quiet),
		fmt.Sprint("RUN=", time.Now().UnixNano()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // includes the worker
	output, err := cmd.Output()
	if err == nil {
		_, err = fmt.Sscan(string(output), &rate, &latency[0], &latency[1], &latency[2])
	}
	return rate, latency, err
}
