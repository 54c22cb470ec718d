package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/server"
)

const (
	handlers     = 100
	producers    = 100
	payloadSize  = 200
	idDigits     = 10 // length of the decimal job ID at the start of a payload
	warmUpJobs   = 1000
	prefillBatch = 1000

	turnTimeout       = 5 * time.Minute  // limits all measurements of one system in one round
	startTimeout      = time.Minute      // limits the wait for a leader
	completionTimeout = 30 * time.Second // limits the wait for completions after the last handler has started
)

// queue is the client of a running system.
type queue interface {
	// enqueue durably adds one job. It is safe for concurrent use.
	enqueue(ctx context.Context, j job) error
	// prefill adds a batch of jobs by the fastest available method.
	prefill(ctx context.Context, jobs []job) error
	// startWorkers calls handle for each job until stop is called. stop waits for the workers to exit.
	startWorkers(ctx context.Context, handle func(payload string)) (stop func() error, err error)
	// counts returns the number of jobs that the system has recorded as completed, and the number of all other jobs.
	counts(ctx context.Context) (completed, remaining int, err error)
}

type job struct {
	id      int
	payload string // the ID followed by random letters, which JSON does not escape
}

// newJobs returns n jobs with consecutive IDs.
func newJobs(firstID, n int) []job {
	jobs := make([]job, n)
	for i := range jobs {
		payload := fmt.Appendf(make([]byte, 0, payloadSize), "%0*d", idDigits, firstID+i)
		for len(payload) < payloadSize {
			payload = append(payload, 'a'+rand.N[byte](26))
		}
		jobs[i] = job{firstID + i, string(payload)}
	}
	return jobs
}

// result holds the figures of one system in one round.
type result struct {
	drain, endToEnd float64 // jobs per second
	p50, p99        float64 // milliseconds from push to handler start
}

// measure starts a system, runs all measurements and stops the system.
func measure(ctx context.Context, s system) (r result, err error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return r, err
	}
	q, err := s.open(ctx, dir, &c)
	if err != nil {
		return r, err
	}
	d := &driver{queue: q}
	if _, err = d.endToEnd(ctx, min(warmUpJobs, *jobCount)); err != nil {
		return r, fmt.Errorf("warm-up: %w", err)
	}
	if r.drain, err = d.drain(ctx, *jobCount); err != nil {
		return r, fmt.Errorf("drain: %w", err)
	}
	if r.endToEnd, err = d.endToEnd(ctx, *jobCount); err != nil {
		return r, fmt.Errorf("end to end: %w", err)
	}
	latencies, err := d.latencies(ctx, *sampleCount)
	if err != nil {
		return r, fmt.Errorf("push to start: %w", err)
	}
	r.p50, r.p99 = percentile(latencies, 50), percentile(latencies, 99)
	return r, nil
}

// driver runs consecutive measurements on one queue.
type driver struct {
	queue queue
	total int // number of jobs created so far, and the next job ID
}

func (d *driver) nextJobs(n int) []job {
	d.total += n
	return newJobs(d.total-n, n)
}

// drain returns the jobs per second for a queue that is prefilled with n jobs.
func (d *driver) drain(ctx context.Context, n int) (float64, error) {
	jobs := d.nextJobs(n)
	for i := 0; i < n; i += prefillBatch {
		if err := d.queue.prefill(ctx, jobs[i:min(i+prefillBatch, n)]); err != nil {
			return 0, err
		}
	}
	rec, err := d.process(ctx, jobs, func(*recorder) error { return nil })
	if err != nil {
		return 0, err
	}
	return float64(n-1) / rec.last.Sub(rec.first).Seconds(), nil
}

// endToEnd returns the jobs per second for n jobs that concurrent producers enqueue while the workers run.
func (d *driver) endToEnd(ctx context.Context, n int) (float64, error) {
	jobs := d.nextJobs(n)
	var start time.Time
	rec, err := d.process(ctx, jobs, func(*recorder) error {
		start = time.Now()
		return enqueueConcurrently(ctx, d.queue, jobs)
	})
	if err != nil {
		return 0, err
	}
	return float64(n) / rec.last.Sub(start).Seconds(), nil
}

// latencies returns the milliseconds from push to handler start for n jobs, each enqueued on an idle queue.
func (d *driver) latencies(ctx context.Context, n int) ([]float64, error) {
	const discarded = 5 // The first jobs may wait for the workers to connect.
	jobs := d.nextJobs(discarded + n)
	var latencies []float64
	_, err := d.process(ctx, jobs, func(rec *recorder) error {
		for i, j := range jobs {
			time.Sleep(3*time.Millisecond + rand.N(4*time.Millisecond))
			pushed := time.Now()
			if err := d.queue.enqueue(ctx, j); err != nil {
				return err
			}
			started, err := rec.wait(ctx, i+1)
			if err != nil {
				return err
			}
			latencies = append(latencies, started.Sub(pushed).Seconds()*1000)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return latencies[discarded:], nil
}

// process starts the workers, calls produce, and stops the workers when all jobs are completed. It fails unless every
// job ran exactly once.
func (d *driver) process(ctx context.Context, jobs []job, produce func(*recorder) error) (rec *recorder, err error) {
	rec = &recorder{jobs: jobs, seen: make([]bool, len(jobs)), reached: make(chan struct{}, 1)}
	runtime.GC()
	stop, err := d.queue.startWorkers(ctx, rec.handle)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop(), rec.failure()) }()
	if err := produce(rec); err != nil {
		return rec, err
	}
	if _, err := rec.wait(ctx, len(jobs)); err != nil {
		return rec, err
	}
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	return rec, server.Poll(ctx, func() error {
		completed, remaining, err := d.queue.counts(ctx)
		if err == nil && (completed != d.total || remaining != 0) {
			err = fmt.Errorf("%d of %d jobs are completed, and %d remain", completed, d.total, remaining)
		}
		return err
	})
}

// enqueueConcurrently enqueues the jobs from all producers, one job per call. It returns the first error.
func enqueueConcurrently(ctx context.Context, q queue, jobs []job) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range producers {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(jobs)) && ctx.Err() == nil; i = next.Add(1) {
				if err := q.enqueue(ctx, jobs[i-1]); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// recorder tracks the handler starts of one measurement.
type recorder struct {
	jobs    []job         // the expected jobs, with consecutive IDs
	reached chan struct{} // signaled when started reaches target

	mu          sync.Mutex // guards the following fields
	seen        []bool     // indexed like jobs
	started     int        // number of distinct jobs that have started
	target      int        // the argument of the latest wait
	first, last time.Time  // times of the first and the latest handler start
	err         error      // describes a duplicate or unexpected job
}

// handle is the job handler.
func (r *recorder) handle(payload string) {
	id, err := strconv.Atoi(payload[:min(idDigits, len(payload))])
	i := id - r.jobs[0].id
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err != nil || i < 0 || i >= len(r.jobs) || payload != r.jobs[i].payload:
		r.err = fmt.Errorf("unexpected payload %q", payload)
	case r.seen[i]:
		r.err = fmt.Errorf("job %d ran twice", id)
	default:
		r.seen[i], r.last = true, time.Now()
		r.started++
		if r.started == 1 {
			r.first = r.last
		}
		if r.started == r.target {
			r.reached <- struct{}{}
		}
	}
}

// wait blocks until n jobs have started, and returns the time of the latest start. Calls must not be concurrent.
func (r *recorder) wait(ctx context.Context, n int) (time.Time, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.target = n
	if r.started < n {
		r.mu.Unlock()
		select {
		case <-r.reached:
		case <-ctx.Done():
		}
		r.mu.Lock()
	}
	if r.started < n {
		return time.Time{}, fmt.Errorf("%d of %d jobs started: %w", r.started, n, context.Cause(ctx))
	}
	return r.last, nil
}

func (r *recorder) failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}
