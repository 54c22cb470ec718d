package main

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

func init() {
	commands["SetSchedule"] = func(s *server, ctx context.Context, every string) (any, error) {
		interval, err := time.ParseDuration(every)
		if err != nil {
			return nil, err
		}
		return nil, s.queue.SetSchedule(ctx, collections.ScheduleSpec{Name: "tick", Every: interval, CatchUp: 100_000}, jobSpec{})
	}
	commands["pause-schedule"] = func(s *server, ctx context.Context, _ string) (any, error) {
		return s.queue.SetSchedulePaused(ctx, "tick", true)
	}
}
