//go:build linux

package reach

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/streams"
)

// Environment variables that make the test binary run memberMain.
const (
	memberEnv  = "MOSAIK_REACH_TEST_MEMBER"
	networkEnv = "MOSAIK_REACH_TEST_NETWORK"
)

// requestTimeout bounds a call or a command.
const requestTimeout = 15 * time.Second

// operation is what a request asks the program to do.
type operation string

const (
	opStatus  operation = "status"
	opCall    operation = "call"    // call the function of the member Name
	opJoin    operation = "join"    // join a group of three
	opExecute operation = "execute" // execute one command
	opLoad    operation = "load"    // start Callers goroutines that execute commands until the program exits
	opProduce operation = "produce" // start sending items
	opConsume operation = "consume" // start receiving items
	opTallies operation = "tallies" // return and reset the counters
)

type request struct {
	Op      operation
	Name    string
	Callers int
}

type response struct {
	Err             string
	Status          status.Node
	Commands, Items tally
}

// tally counts the successes and failures of an activity.
type tally struct {
	Succeeded, Failed int
	LastError         string
	LongestGap        time.Duration // longest time without a success
}

// recorder fills a tally. It is safe for concurrent use.
type recorder struct {
	mu    sync.Mutex
	tally tally
	last  time.Time // time of the latest success
}

func (r *recorder) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.tally.Failed++
		r.tally.LastError = err.Error()
		return
	}
	r.tally.Succeeded++
	r.endGap()
}

func (r *recorder) endGap() {
	if !r.last.IsZero() {
		r.tally.LongestGap = max(r.tally.LongestGap, time.Since(r.last))
	}
	r.last = time.Now()
}

// flush returns and resets the tally.
func (r *recorder) flush() tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endGap()
	out := r.tally
	r.tally = tally{}
	return out
}

// counter is the state machine of the group.
type counter struct{ sum int64 }

func (*counter) Signature() id.ID                             { return id.Of("lab counter") }
func (c *counter) Apply(_ groups.ApplyContext, n int64) int64 { c.sum += n; return c.sum }
func (c *counter) Query(struct{}) int64                       { return c.sum }

// program is a node that a test controls.
type program struct {
	net             *mosaik.Network
	group           *groups.Group[int64, struct{}, int64]
	commands, items recorder
}

// memberMain runs a node that serves a function with its own name. It writes a response to standard output for each request on
// standard input, until it receives SIGTERM. The environment has the reach and the peers.
func memberMain(network, name string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	net, err := mosaik.New(ctx, network, mosaik.WithName(name), mosaik.WithLogger(logger))
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()
	if _, err := functions.Serve(net, name, func(context.Context, string) (string, error) { return name, nil }); err != nil {
		log.Fatal(err)
	}
	p := &program{net: net}
	go func() {
		defer stop()
		in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
		for {
			var req request
			var resp response
			if in.Decode(&req) != nil {
				return
			}
			if err := p.handle(ctx, req, &resp); err != nil {
				resp.Err = err.Error()
			}
			if out.Encode(resp) != nil {
				return
			}
		}
	}()
	<-ctx.Done()
}

func (p *program) handle(ctx context.Context, req request, resp *response) (err error) {
	switch req.Op {
	case opStatus:
		resp.Status = p.net.Status()
	case opCall:
		err = p.call(ctx, req.Name)
	case opJoin:
		p.group, err = groups.Join(p.net, groups.KeyFrom("counter"), func() *counter { return new(counter) }, groups.ExpectMembers(3))
	case opExecute:
		err = p.execute(ctx)
	case opLoad:
		for range req.Callers {
			go repeat(ctx, func() { p.commands.record(p.execute(ctx)) })
		}
	case opProduce:
		err = p.produce(ctx)
	case opConsume:
		err = p.consume(ctx)
	case opTallies:
		resp.Commands, resp.Items = p.commands.flush(), p.items.flush()
	default:
		err = fmt.Errorf("unknown operation %q", req.Op)
	}
	return err
}

// repeat calls do up to 20 times a second until ctx is canceled.
func repeat(ctx context.Context, do func()) {
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		do()
	}
}

func (p *program) call(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	caller, err := functions.NewCaller[string, string](p.net, name)
	if err != nil {
		return err
	}
	defer caller.Close()
	_, err = caller.Call(ctx, "")
	return err
}

func (p *program) execute(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := p.group.Execute(ctx, 1)
	return err
}

func (p *program) produce(ctx context.Context) error {
	producer, err := streams.Produce[[]byte](p.net, streams.Named("feed"))
	if err != nil {
		return err
	}
	item := make([]byte, 1000)
	go repeat(ctx, func() { _ = producer.Send(ctx, item) }) // The consumer counts what is missing.
	return nil
}

func (p *program) consume(ctx context.Context) error {
	consumer, err := streams.Consume[[]byte](p.net, streams.Named("feed"), streams.OnGap(func(g streams.Gap) {
		p.items.record(fmt.Errorf("gap: %v", g))
	}))
	if err != nil {
		return err
	}
	go func() {
		for range consumer.All(ctx) {
			p.items.record(nil)
		}
	}()
	return nil
}
