package spantest_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/testnet"
)

// Each job without a trace starts its own. The trace in which the pools and the schedule started gets no spans.
func TestJobWithoutTrace(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		node := net.Add(mosaik.WithTracing(spans))
		queue := func(name string) *collections.PriorityQueue[int, string, int] {
			return must(collections.NewPriorityQueue[int, string, int](node, name))
		}
		scheduled, periodic, plain, log := queue("scheduled"), queue("periodic"), queue("plain"), must(collections.NewLog[int](node, "log"))
		ctx, end := spans.Start(t.Context(), "startup")
		end()
		handle := func(context.Context, *job) error { return nil }
		go scheduled.RunPool(ctx, collections.Pool{}, handle)
		go periodic.RunPool(ctx, collections.Pool{}, handle)
		go plain.RunPool(ctx, collections.Pool{}, handle)
		go log.Workers("w").RunPool(ctx, collections.Pool{}, func(context.Context, *collections.LogJob[int]) error { return nil })
		go periodic.RunPeriodic(ctx, collections.Periodic{Name: "p", Schedule: collections.Every(time.Minute)}, func(time.Time) jobSpec { return jobSpec{Key: "p"} })
		check(t, scheduled.SetSchedule(t.Context(), collections.ScheduleSpec{Name: "s", Every: time.Minute}, jobSpec{}))
		must(plain.Push(t.Context(), 0, "a", 0))
		must(log.Append(t.Context(), 1))
		time.Sleep(150 * time.Second)

		if got := spans.Await(t, ctx, 1, node); got != "startup\n" {
			t.Errorf("the trace of the startup is\n%s", got)
		}
		roots := map[string]int{}
		for _, x := range spans.Ended() {
			if !x.Parent.IsValid() {
				roots[x.Name]++
			}
		}
		if len(roots) != 5 || roots["process scheduled"] < 2 || roots["process periodic"] < 2 || roots["process plain"] != 1 || roots["process log"] != 1 {
			t.Errorf("the traces have the roots %v", roots)
		}
	})
}

// A job's handler does not get the span of its pool, even on a node without tracing. A job whose push was not sampled has no span.
func TestJobWithoutSpan(t *testing.T) {
	spans, unsampled := spantest.New(sdk.WithSampler(sdk.AlwaysSample())), spantest.New(sdk.WithSampler(sdk.NeverSample()))
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		for _, node := range []*mosaik.Network{net.Add(), net.Add(mosaik.WithTracing(spans))} {
			queue := must(collections.NewPriorityQueue[int, string, int](node, node.ID().Short()))
			push, end := unsampled.Start(t.Context(), "request")
			must(queue.Enqueue(push, jobSpec{Key: "a"}))
			end()
			ctx, stop := context.WithCancel(t.Context())
			ctx, end = spans.Start(ctx, "startup")
			check(t, queue.RunPool(ctx, collections.Pool{}, func(ctx context.Context, _ *job) error {
				if trace.SpanContextFromContext(ctx).IsSampled() {
					t.Error("the handler has a sampled span")
				}
				stop()
				return nil
			}))
			end()
		}
		if slices.ContainsFunc(spans.Ended(), func(x tracetest.SpanStub) bool { return x.Name != "startup" }) {
			t.Errorf("got %d spans, want 2", spans.Len())
		}
	})
}

// The parent of a handler's span is the call that pushed the job. A handler that its pool's stop interrupts has not failed.
func TestSpanOfInterruptedJob(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		queue := must(collections.NewPriorityQueue[int, string, int](net.Add(mosaik.WithTracing(spans)), "jobs"))
		got := request(t, spans, net, func(ctx context.Context) {
			must(queue.Enqueue(ctx, jobSpec{Key: "a"}))
			stop, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			check(t, queue.RunPool(stop, collections.Pool{}, func(ctx context.Context, _ *job) error { <-ctx.Done(); return ctx.Err() }))
		})
		if !strings.HasPrefix(got, "request\n  queue.enqueue jobs on 0\n") || !strings.Contains(got, "\n    process jobs, consumer on 0\n") {
			t.Errorf("the trace is\n%s", got)
		}
	})
}

// A worker without tracing passes the trace of a job on to its follow-up jobs.
func TestFollowUpOfUntracedWorker(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		queue := must(collections.NewPriorityQueue[int, string, int](net.Add(mosaik.WithTracing(spans)), "jobs"))
		ctx, end := spans.Start(t.Context(), "request")
		must(queue.Enqueue(ctx, jobSpec{Key: "first"}))
		end()
		node := net.Add()
		net.DiscoverAll(t.Context())
		worker := must(collections.NewPriorityQueue[int, string, int](node, "jobs"))
		check(t, must(worker.Take(t.Context(), time.Minute)).DoneAndEnqueue(t.Context(), jobSpec{Key: "second"}))
		got := trace.SpanContextFromContext(must(worker.Take(t.Context(), time.Minute)).TraceContext(t.Context()))
		if want := trace.SpanContextFromContext(ctx).TraceID(); got.TraceID() != want {
			t.Errorf("the follow-up job has the trace %v, want %v", got.TraceID(), want)
		}
	})
}
