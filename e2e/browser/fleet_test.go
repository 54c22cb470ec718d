package browser

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/streams"
)

// Environment variables that make the test binary run nodes instead of tests.
const (
	envNetwork = "MOSAIK_PAGETEST_NETWORK"
	envNames   = "MOSAIK_PAGETEST_NAMES" // comma-separated node names
)

func TestMain(m *testing.M) {
	if os.Getenv(envNetwork) != "" {
		if err := runNodes(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(leak.Check(isolate.Run(m)))
}

// fleet is a network of processes on this host.
type fleet struct {
	t       testing.TB
	network string
	running map[string]*proctest.Process // keyed by the comma-separated node names
}

func newFleet(t testing.TB, network string) *fleet {
	return &fleet{t: t, network: network, running: make(map[string]*proctest.Process)}
}

// start starts a process with nodes, and returns when they are open.
func (f *fleet) start(names string) {
	f.t.Helper()
	f.running[names] = proctest.Start(f.t, proctest.Self(envNetwork+"="+f.network, envNames+"="+names))
	f.running[names].Next()
}

// kill kills a process with SIGKILL.
func (f *fleet) kill(names string) {
	f.running[names].Kill()
	delete(f.running, names)
}

// ledger is a state machine that adds amounts.
type ledger struct{ sum int64 }

func (*ledger) Signature() id.ID                             { return id.Of("pagetest ledger") }
func (l *ledger) Apply(_ groups.ApplyContext, n int64) int64 { l.sum += n; return l.sum }
func (l *ledger) Query(struct{}) int64                       { return l.sum }

type quote struct {
	Symbol string `json:"symbol"`
	Cents  int64  `json:"cents"`
}

// runNodes opens the nodes of this process and keeps them busy until it is killed.
func runNodes() error {
	ctx := context.Background()
	names := strings.SplitSeq(os.Getenv(envNames), ",")
	for name := range names {
		net, err := mosaik.New(ctx, os.Getenv(envNetwork), mosaik.WithName(name), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			return err
		}
		if err := work(ctx, net, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	fmt.Println("ready")
	select {}
}

// work starts the workload that the node's name selects.
func work(ctx context.Context, net *mosaik.Network, name string) error {
	host, role, _ := strings.Cut(name, "/")
	n, _ := strconv.Atoi(strings.TrimLeft(host, "abcdefghijklmnopqrstuvwxyz-"))
	quick := groups.WithConsensus(groups.Consensus{Heartbeat: 100 * time.Millisecond, ElectionTimeout: 400 * time.Millisecond, BootstrapDelay: 500 * time.Millisecond})
	repeat := func(interval time.Duration, do func()) {
		go func() {
			for {
				time.Sleep(time.Duration((0.5 + rand.Float64()) * float64(interval)))
				do()
			}
		}()
	}
	switch role {
	case "ledger": // only a group
		_, err := groups.Join(net, groups.KeyFrom("ledger"), func() *ledger { return new(ledger) }, groups.WithName("ledger"), quick)
		return err
	case "orders": // a group, a map and a stream
		g, err := groups.Join(net, groups.KeyFrom("orders"), func() *ledger { return new(ledger) }, groups.WithName("orders"), quick)
		if err != nil {
			return err
		}
		repeat(15*time.Millisecond, func() { g.Execute(ctx, 1) })
		stock, err := collections.NewMap[string, int](net, "stock")
		if err != nil {
			return err
		}
		repeat(100*time.Millisecond, func() { stock.Add(ctx, fmt.Sprintf("article-%03d", rand.IntN(120)), 1) })
		if n == 1 {
			p, err := streams.Produce[quote](net, streams.Named("prices"), streams.OnLag(streams.DropOldest), streams.BufferSize(64))
			if err != nil {
				return err
			}
			repeat(4*time.Millisecond, func() { p.Send(ctx, quote{"ETH", 183400 + rand.Int64N(100)}) })
		}
	case "shop": // calls functions and consumes the stream
		c, err := functions.NewCaller[string, string](net, "render")
		if err != nil {
			return err
		}
		repeat(20*time.Millisecond, func() { c.Call(ctx, "page") })
		feed, err := streams.Consume[quote](net, streams.Named("prices"))
		if err != nil {
			return err
		}
		go func() {
			for range feed.All(ctx) {
			}
		}()
	case "render":
		_, err := functions.Serve(net, "render", func(ctx context.Context, what string) (string, error) {
			time.Sleep(time.Duration(rand.ExpFloat64() * float64(8*time.Millisecond)))
			return "<" + what + ">", nil
		})
		return err
	case "records": // a collection of each kind, with values that are difficult to display
		return fillRecords(ctx, net)
	case "cell": // for large networks: a group of three neighbors, and a function
		if _, err := groups.Join(net, groups.KeyFrom(fmt.Sprint("cell ", n/3)), func() *ledger { return new(ledger) }, groups.WithName(fmt.Sprint("cell-", n/3)), quick); err != nil {
			return err
		}
		_, err := functions.Serve(net, "ping", func(ctx context.Context, what string) (string, error) { return what, nil })
		return err
	}
	return nil
}
