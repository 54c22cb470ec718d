package spantest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	jobSpec = collections.JobSpec[int, string, int]
	job     = collections.Job[int, string, int]
)

// The trace context travels from Enqueue, Push and DoneAndEnqueue to the handler on another node.
func TestTraceOfJob(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		producer := must(collections.NewPriorityQueue[int, string, int](net.Add(mosaik.WithTracing(spans)), "jobs"))
		worker := must(collections.NewPriorityQueue[int, string, int](net.Add(mosaik.WithTracing(spans)), "jobs", collections.Observer()))
		net.DiscoverAll(t.Context())
		ctx, end := spans.Start(withBaggage(t.Context(), "tenant=7"), "request")
		must(producer.Enqueue(ctx, jobSpec{Key: "enqueued"}))
		must(producer.Push(ctx, 0, "pushed", 0))
		end()

		poolCtx, stop := context.WithCancel(t.Context())
		defer stop()
		check(t, worker.RunPool(poolCtx, collections.Pool{}, func(handlerCtx context.Context, j *job) error {
			if got, want := describe(handlerCtx), describe(ctx); got != want {
				t.Errorf("the handler of %s has %s, want %s", j.Entry().Key, got, want)
			}
			switch j.Entry().Key {
			case "pushed":
				return j.DoneAndEnqueue(handlerCtx, jobSpec{Key: "next"})
			case "next":
				stop()
			}
			return nil
		}))
		if got := spans.Await(t, ctx, 1, net.Nodes()...); strings.Count(got, "process jobs, consumer on 1") != 3 {
			t.Errorf("the trace is\n%s", got)
		}
		if got := spans.Attributes("process jobs"); !strings.Contains(got, "mosaik.job.attempt=1") {
			t.Errorf("the span of an attempt has the attributes %s", got)
		}
	})
}

// The trace context travels from Append to a worker and to a reader on another node.
func TestTraceOfLogItem(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		producer := must(collections.NewLog[int](net.Add(mosaik.WithTracing(spans)), "fills"))
		consumer := must(collections.NewLogClient[int](net.Add(mosaik.WithTracing(spans)), "fills"))
		net.DiscoverAll(t.Context())
		ctx, end := spans.Start(withBaggage(t.Context(), "tenant=7"), "request")
		must(producer.Append(ctx, 1))
		end()

		poolCtx, stop := context.WithCancel(t.Context())
		defer stop()
		check(t, consumer.Workers("w").RunPool(poolCtx, collections.Pool{}, func(handlerCtx context.Context, j *collections.LogJob[int]) error {
			if got, want := describe(handlerCtx), describe(ctx); got != want {
				t.Errorf("the handler has %s, want %s", got, want)
			}
			stop()
			return nil
		}))
		for item := range consumer.Read(t.Context(), collections.Oldest(), collections.Next()) {
			if got, want := describe(item.TraceContext(t.Context())), describe(ctx); got != want {
				t.Errorf("the reader has %s, want %s", got, want)
			}
		}
		if got := spans.Await(t, ctx, 1, net.Nodes()...); !strings.Contains(got, "append fills") || !strings.Contains(got, "process fills, consumer on 1") {
			t.Errorf("the trace is\n%s", got)
		}
	})
}

// The trace context travels from a client through its member to the handler on another client.
func TestTraceThroughClient(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		jobs := collections.DefinePriorityQueue[int, string, int]("jobs")
		must(jobs.Writer(net.Add(mosaik.WithTracing(spans))))
		client := must(jobs.Client(net.Add(mosaik.WithTracing(spans))))
		net.DiscoverAll(t.Context())
		ctx, end := spans.Start(withBaggage(t.Context(), "tenant=7"), "request")
		must(client.Enqueue(ctx, jobSpec{Key: "enqueued"}))
		end()
		if got, want := describe(must(client.Take(t.Context(), time.Second)).TraceContext(t.Context())), describe(ctx); got != want {
			t.Errorf("the job has %s, want %s", got, want)
		}
		if got := spans.Await(t, ctx, 1, net.Nodes()...); !strings.Contains(got, "enqueue jobs") {
			t.Errorf("the trace is\n%s", got)
		}
	})
}
