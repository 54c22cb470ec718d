package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
)

var role = flag.String("role", "", "part in the load: server, handler or caller")

type sum struct{ n int }

// addition has opaque fields, on whose descriptions the releases must agree.
type addition struct {
	Amount amount
	At     *timestamppb.Timestamp
}

type amount byte

func (a amount) MarshalBinary() ([]byte, error)     { return []byte{byte(a)}, nil }
func (a *amount) UnmarshalBinary(data []byte) error { *a = amount(data[0]); return nil }

func (*sum) Signature() id.ID                              { return id.Of("sum") }
func (s *sum) Apply(_ groups.ApplyContext, a addition) int { s.n += int(a.Amount); return s.n }
func (s *sum) Query(struct{}) int                          { return s.n }

type item struct {
	Producer string
	Process  int64
	Number   int
}

// load makes calls until it is paused. It writes one line to the journal for each call: its kind, or "failed" and the error.
type load struct {
	*server
	net   *mosaik.Network
	calls map[string]func(context.Context) error // by kind
	ready []func(context.Context) error

	totals func(context.Context) (map[string]int, error) // only on a server

	paused chan struct{}
	pause  func()
	loops  sync.WaitGroup
}

func init() {
	commands["ready"] = func(s *server, ctx context.Context, _ string) (_ any, err error) {
		for _, ready := range s.load.ready {
			err = errors.Join(err, ready(ctx))
		}
		return nil, err
	}
	commands["load"] = func(s *server, _ context.Context, _ string) (any, error) {
		for kind, call := range s.load.calls {
			s.load.loops.Go(func() { s.load.repeat(kind, call) })
		}
		return nil, nil
	}
	commands["pause"] = func(s *server, _ context.Context, _ string) (any, error) {
		s.load.pause()
		return nil, nil
	}
	commands["totals"] = func(s *server, ctx context.Context, _ string) (any, error) { return s.load.totals(ctx) }
	commands["relayed"] = func(s *server, _ context.Context, _ string) (any, error) {
		n := 0
		for _, p := range s.load.net.Status().Peers {
			if !p.Relay.IsZero() {
				n++
			}
		}
		return n, nil
	}
}

func openLoad(net *mosaik.Network, s *server, opts []groups.Option) (*load, error) {
	l := &load{server: s, net: net, calls: make(map[string]func(context.Context) error), paused: make(chan struct{})}
	l.pause = sync.OnceFunc(func() {
		close(l.paused)
		l.loops.Wait()
	})
	counts := collections.DefineMap[string, int]("counts", collections.WithGroup(opts...))
	events := collections.DefineLog[int]("events", collections.WithGroup(opts...))
	large := defineLarge(opts)
	switch *role {
	case "server":
		return l, l.openServer(counts, events, large)
	case "caller":
		return l, l.openCaller(counts, events, large)
	default:
		return l, l.openHandler()
	}
}

// close lets the calls finish, and then closes the network, which reports items that were not sent.
func (l *load) close() {
	l.pause()
	if err := l.net.Close(); err != nil {
		l.fail("close", err)
	}
}

func (l *load) fail(kind string, cause any) {
	fmt.Fprintf(l.journal, "failed %s at %s: %q\n", kind, *name, fmt.Sprint(cause))
}

func (l *load) repeat(kind string, call func(context.Context) error) {
	interval := 5 * time.Millisecond
	if strings.HasPrefix(kind, "large-") {
		interval = 2 * time.Second
	}
	for {
		select {
		case <-l.paused:
			return
		case <-time.After(interval):
		}
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		if err := call(ctx); err != nil {
			l.fail(kind, err)
		} else {
			fmt.Fprintln(l.journal, kind)
		}
		cancel()
	}
}

// openServer replicates the data, adds to a group, and counts each job with a step.
func (l *load) openServer(countsDef collections.MapDef[string, int], eventsDef collections.LogDef[int], largeDef largeDef) error {
	counts, err1 := countsDef.Writer(l.net)
	events, err2 := eventsDef.Writer(l.net)
	group, err3 := groups.Join(l.net, groups.KeyFrom("sum"), func() *sum { return new(sum) }, groups.ExpectMembers(*expect))
	large, err4 := largeDef.open(l.net)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	l.ready = append(l.ready, func(context.Context) error {
		for _, g := range []groups.Status{
			group.Status(), counts.Status().Group, events.Status().Group, l.queue.Status().Group,
			large.values.Status().Group, large.items.Status().Group,
		} {
			if !g.Ready || g.Voters < *expect {
				return fmt.Errorf("a group is not ready: %v", g)
			}
		}
		return nil
	})
	l.calls["group"] = func(ctx context.Context) error {
		_, err := group.Execute(ctx, addition{1, timestamppb.Now()})
		return err
	}
	l.totals = func(ctx context.Context) (map[string]int, error) {
		total, err := group.Query(ctx, struct{}{}, groups.Strong)
		values, items, largeErr := large.keys(ctx)
		err = errors.Join(err, largeErr, counts.Strong(ctx), events.Strong(ctx))
		added, _ := counts.Get("map")
		jobs, _ := counts.Get("jobs")
		largeJobs, _ := counts.Get("large-jobs")
		return map[string]int{
			"group": total.Value, "map": added, "jobs": jobs, "log": events.Len(),
			"large-map": len(values), "large-jobs": largeJobs, "large-log": len(items),
		}, err
	}
	l.workers.Go(func() {
		err := l.queue.RunPool(l.workCtx, collections.Pool{Workers: 4, Lease: lease}, func(ctx context.Context, j *job) error {
			kind := "jobs"
			if value := j.Entry().Value; value != "" {
				kind = "large-jobs"
				if _, err := keyOfLarge(value); err != nil {
					l.fail(kind, err)
				}
			}
			_, err := counts.Add(collections.Step(ctx, "count"), kind, 1)
			return err
		})
		if err != nil && !errors.Is(err, mosaik.ErrClosed) && l.workCtx.Err() == nil {
			l.fail("pool", err)
		}
	})
	return nil
}

// openHandler serves the function and produces numbered items.
func (l *load) openHandler() error {
	_, err1 := functions.Serve(l.net, "double", func(_ context.Context, n int) (int, error) { return 2 * n, nil })
	producer, err2 := streams.Produce[item](l.net, streams.Named("items"))
	next := item{Producer: *name, Process: time.Now().UnixNano()}
	l.ready = append(l.ready, func(ctx context.Context) error { return producer.When().Online(ctx) })
	l.calls["send"] = func(ctx context.Context) error {
		next.Number++
		fmt.Fprintf(l.journal, "sending-%s %d.%d.\n", next.Producer, next.Process, next.Number)
		return producer.Send(ctx, next)
	}
	return errors.Join(err1, err2)
}

func uniqueKey() string { return fmt.Sprint(time.Now().UnixNano()) }

// openCaller writes to the collections, calls the function, and checks that the items of each process are consecutive.
func (l *load) openCaller(countsDef collections.MapDef[string, int], eventsDef collections.LogDef[int], largeDef largeDef) error {
	counts, err1 := countsDef.Client(l.net)
	events, err2 := eventsDef.Client(l.net)
	double, err3 := functions.NewCaller[int, int](l.net, "double")
	consumer, err4 := streams.Consume[item](l.net, streams.Named("items"), streams.OnGap(func(g streams.Gap) {
		if g.Cause != streams.ProducerRestarted || g.Lost > 0 { // After a restart, the test looks for the last item.
			l.fail("stream", g)
		}
	}))
	largeValues, err5 := largeDef.values.Client(l.net)
	largeItems, err6 := largeDef.items.Client(l.net)
	if err := errors.Join(err1, err2, err3, err4, err5, err6); err != nil {
		return err
	}
	l.ready = append(l.ready, func(ctx context.Context) error { return double.When().Available(ctx, 2) })
	l.calls["map"] = func(ctx context.Context) error { _, err := counts.Add(ctx, "map", 1); return err }
	l.calls["log"] = func(ctx context.Context) error { _, err := events.Append(ctx, 1); return err }
	l.calls["jobs"] = func(ctx context.Context) error {
		_, err := l.queue.Enqueue(ctx, jobSpec{Key: uniqueKey()})
		return err
	}
	l.calls["large-map"] = func(ctx context.Context) error {
		key := uniqueKey()
		_, err := largeValues.Put(ctx, key, largeValue(key))
		return err
	}
	l.calls["large-log"] = func(ctx context.Context) error {
		_, err := largeItems.Append(ctx, largeValue(uniqueKey()))
		return err
	}
	l.calls["large-jobs"] = func(ctx context.Context) error {
		key := "large" + uniqueKey()
		_, err := l.queue.Enqueue(ctx, jobSpec{Key: key, Value: largeValue(key)})
		return err
	}
	l.calls["call"] = func(ctx context.Context) error {
		n, err := double.Call(ctx, 21)
		if err == nil && n != 42 {
			err = fmt.Errorf("the result is %d", n)
		}
		return err
	}
	l.workers.Go(func() {
		last, start := make(map[int64]int), time.Now().UnixNano()
		for it := range consumer.All(l.workCtx) {
			n := last[it.Process]
			if subscribedLate := n == 0 && it.Process < start; !subscribedLate && it.Number != n+1 {
				l.fail("stream", fmt.Sprintf("%+v follows %d", it, n))
			}
			last[it.Process] = it.Number
			fmt.Fprintf(l.journal, "item-%s %d.%d.\n", it.Producer, it.Process, it.Number)
		}
	})
	return nil
}
