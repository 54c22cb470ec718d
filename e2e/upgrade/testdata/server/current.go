package main

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

type jobSpec = collections.JobSpec[int, string, string]

func init() {
	commands["managed"] = func(s *server, ctx context.Context, _ string) (any, error) {
		err := s.queue.Strong(ctx)
		return s.queue.Status().Jobs.Managed, err
	}
	commands["Enqueue"] = func(s *server, ctx context.Context, key string) (any, error) {
		_, err := s.queue.Enqueue(ctx, jobSpec{Key: key, Value: key})
		return nil, err
	}
	commands["push-numbered"] = func(s *server, ctx context.Context, key string) (any, error) {
		_, err := s.queue.Push(collections.WithSequence(ctx, key, 1), 0, key, key)
		return nil, err
	}
	commands["SetPaused"] = func(s *server, ctx context.Context, _ string) (any, error) {
		type pauser interface { // v0.5 lacks the method
			SetPaused(context.Context, bool) error
		}
		return nil, any(s.queue).(pauser).SetPaused(ctx, true)
	}
	commands["SetPolicy"] = func(s *server, ctx context.Context, _ string) (any, error) {
		return s.queue.SetPolicy(ctx, collections.JobPolicy{Backoff: 100 * time.Millisecond})
	}
	commands["RetryFailed"] = func(s *server, ctx context.Context, _ string) (any, error) { return s.queue.RetryFailed(ctx) }
	commands["PurgeFailed"] = func(s *server, ctx context.Context, _ string) (any, error) { return s.queue.PurgeFailed(ctx) }
	commands["RunPool"] = func(s *server, ctx context.Context, _ string) (any, error) {
		return nil, s.queue.RunPool(ctx, collections.Pool{Lease: lease}, s.handle)
	}
	commands["RunPeriodic"] = func(s *server, ctx context.Context, _ string) (any, error) {
		periodic := collections.Periodic{Name: "hourly", Schedule: collections.Every(time.Hour)}
		return nil, s.queue.RunPeriodic(ctx, periodic, func(time.Time) jobSpec { return jobSpec{Key: "tick"} })
	}
	commands["detach-lock"] = func(s *server, ctx context.Context, _ string) (any, error) {
		lease, err := s.lock.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		token, err := lease.Detach(ctx, time.Hour)
		return map[string]any{"Token": token, "Fence": lease.Token()}, err
	}
	commands["release-lock"] = func(s *server, ctx context.Context, token string) (any, error) {
		return nil, s.lock.ReleaseLease(ctx, collections.LeaseToken(token))
	}
}
