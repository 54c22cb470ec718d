package main

import "context"

func init() {
	commands["recover"] = func(s *server, ctx context.Context, _ string) (any, error) {
		plan, err := s.queue.RecoveryPlan(ctx)
		if err != nil {
			return nil, err
		}
		return nil, s.queue.Recover(ctx, plan)
	}
}
