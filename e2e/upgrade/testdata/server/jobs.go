package main

import (
	"context"

	"github.com/mosaik-go/mosaik/collections"
)

type jobSpec = collections.JobSpec[int, string, string]

func init() {
	commands["Enqueue"] = func(s *server, ctx context.Context, key string) (any, error) {
		_, err := s.queue.Enqueue(ctx, jobSpec{Key: key, Value: key})
		return nil, err
	}
}
