package main

import (
	"context"
	"strings"
)

func init() {
	commands["recover"] = func(s *server, ctx context.Context, _ string) (any, error) {
		plan, err := s.queue.RecoveryPlan(ctx)
		if err != nil {
			return nil, err
		}
		return nil, s.queue.Recover(ctx, plan)
	}
	commands["pop"] = func(s *server, ctx context.Context, _ string) (any, error) {
		_, err := s.queue.PopMin(ctx)
		return nil, err
	}
	commands["put"] = func(s *server, ctx context.Context, entry string) (any, error) { // its entries follow those of push
		key, value, _ := strings.Cut(entry, "=")
		_, err := s.queue.Push(ctx, 1, key, value)
		return nil, err
	}
	commands["values"] = func(s *server, ctx context.Context, _ string) (any, error) {
		err, values := s.queue.Strong(ctx), map[string]string{}
		for e := range s.queue.Ascend() {
			values[e.Key] = e.Value
		}
		return values, err
	}
}
