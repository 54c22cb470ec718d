package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/collections"
)

func init() { commands["step"] = (*server).step }

// step runs one attempt of the first job, which pushes a key with a lower priority and leaves the job unfinished. It returns
// whether the push was a duplicate.
func (s *server) step(ctx context.Context, key string) (any, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	duplicate, stepErr := false, errors.New("no job has run")
	err := s.queue.RunPool(ctx, collections.Pool{Workers: 1, Lease: lease}, func(ctx context.Context, _ *job) error {
		out, err := s.queue.Push(collections.Step(ctx, "push"), -1, key, key)
		duplicate, stepErr = out.Duplicate, err
		stop()
		return collections.Snooze(0)
	})
	return duplicate, cmp.Or(err, stepErr)
}
