package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// TestMain builds mosaik. The test binary also serves as the helper programs "typednode", "skewed", "worker",
// "logworker" and "lockserver".
func TestMain(m *testing.M) {
	testscript.Main(suite{m}, map[string]func(){"typednode": typedNodeMain, "skewed": skewedNodeMain, "worker": workerMain, "logworker": logWorkerMain,
		"lockserver": lockServerMain})
}

// suite runs the tests in private namespaces, with mosaik on PATH.
type suite struct{ m *testing.M }

func (s suite) Run() int {
	parallel.Tests(8)
	return netlab.Main(func() int {
		return build.OnPath(func() int { return leak.Check(isolate.Run(s.m)) }, nil, "./cmd/mosaik")
	})
}

// typedNodeMain runs a node with typed collections of each kind until it is killed.
func typedNodeMain() {
	net, err := mosaik.New(context.Background(), os.Args[1])
	if err == nil {
		_, err = collections.NewMap[string, price](net, "prices")
	}
	if err == nil {
		_, err = collections.NewMap[string, []byte](net, "blobs")
	}
	if err == nil {
		_, err = collections.NewSet[int](net, "numbers")
	}
	if err == nil {
		_, err = collections.NewVec[string](net, "songs")
	}
	if err == nil {
		_, err = collections.NewCell[bool](net, "flag")
	}
	if err == nil {
		_, err = collections.NewPriorityQueue[int, string, []string](net, "jobs")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	select {}
}

// workerMain fails one job of the queue "mails" with an error that contains control characters, and exits.
func workerMain() {
	net, err := mosaik.New(context.Background(), os.Args[1])
	if err != nil {
		panic(err)
	}
	defer net.Close()
	q, err := collections.NewPriorityQueue[int, string, string](net, "mails", collections.Observer())
	if err != nil {
		panic(err)
	}
	defer q.Close()
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	_ = q.RunPool(ctx, collections.Pool{Workers: 1}, func(context.Context, *collections.Job[int, string, string]) error {
		stop()
		return errors.New("no route\n\x1b[2Jto host")
	})
}

// logWorkerMain turns the first items of the log "orders" into dead letters of the worker group "billing", and exits. The
// second argument is their number.
func logWorkerMain() {
	check := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	n, err := strconv.Atoi(os.Args[2])
	check(err)
	net, err := mosaik.New(ctx, os.Args[1])
	check(err)
	defer net.Close()
	log, err := collections.NewLogClient[collections.JSON](net, "orders")
	check(err)
	workers := log.Workers("billing")
	check(workers.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1}))
	for range n {
		job, err := workers.Take(ctx, time.Minute)
		check(err)
		check(job.Fail(ctx, errors.New("no route\n\x1b[2Jto host")))
	}
}

// lockServerMain hosts the lock "l" in memory until it is killed. The second argument is its lease time.
func lockServerMain() {
	lease, err := time.ParseDuration(os.Args[2])
	if err != nil {
		panic(err)
	}
	net, err := mosaik.New(context.Background(), os.Args[1])
	if err == nil {
		_, err = collections.NewLock(net, "l", collections.LeaseTime(lease))
	}
	if err != nil {
		panic(err)
	}
	select {}
}

// skewedNodeMain runs a node whose clock is five minutes behind.
func skewedNodeMain() {
	net, err := mosaik.New(context.Background(), os.Args[1], mosaik.WithReach(mosaik.LAN), mosaik.WithOpenNetwork(), func(c *node.Config) error {
		c.Clock = func() time.Time { return time.Now().Add(-5 * time.Minute) }
		return nil
	})
	if err != nil {
		panic(err)
	}
	os.Stdout.WriteString("up\n")
	defer net.Close()
	select {}
}

type price struct {
	Cents int
	From  string
}

func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/script", Cmds: map[string]func(*testscript.TestScript, bool, []string){"await": await}})
}

// await is the script command "[!] await PATTERN PROGRAM ARG...". It is like exec, but repeats the program until its
// standard output or standard error matches the pattern.
func await(ts *testscript.TestScript, wantFailure bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: await PATTERN PROGRAM ARG...")
	}
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	matched := eventually(func() bool {
		err = ts.Exec(args[1], args[2:]...)
		return pattern.MatchString(ts.ReadFile("stdout") + ts.ReadFile("stderr"))
	})
	if !matched {
		ts.Fatalf("timed out waiting for a match for %#q", args[0])
	}
	if (err != nil) != wantFailure {
		ts.Fatalf("got the error %v, want a failure: %t", err, wantFailure)
	}
}

// eventually polls a condition, and reports whether it became true before the timeout.
func eventually(condition func() bool) bool {
	for deadline := time.Now().Add(proctest.Timeout); !condition(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}
