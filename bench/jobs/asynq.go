package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/hibiken/asynq"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/server"
)

// redisConfig takes the port and the password.
const redisConfig = `bind 127.0.0.1
port %d
requirepass %s
appendonly yes
appendfsync always
auto-aof-rewrite-percentage 0
save ""
`

type asynqQueue struct {
	redis     asynq.RedisClientOpt
	producer  *asynq.Client
	inspector *asynq.Inspector
}

func openAsynq(ctx context.Context, dir string, c *harness.Cleanup) (queue, error) {
	port, err := server.FreePort()
	if err != nil {
		return nil, err
	}
	// The spare connections are for the dequeue loop and the background tasks.
	redis := asynq.RedisClientOpt{Addr: fmt.Sprintf("127.0.0.1:%d", port), Password: rand.Text(), PoolSize: max(handlers, producers) + 10}
	cmd := exec.Command("redis-server", "-")
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(fmt.Sprintf(redisConfig, port, redis.Password))
	a := asynqQueue{redis, asynq.NewClient(redis), asynq.NewInspector(redis)}
	err = server.Start(ctx, cmd, nil, c.Add, func(context.Context) error { return a.producer.Ping() })
	c.Add(func() {
		a.producer.Close()
		a.inspector.Close()
	})
	return a, err
}

func (a asynqQueue) enqueue(ctx context.Context, j job) error {
	_, err := a.producer.EnqueueContext(ctx, asynq.NewTask("noop", []byte(j.payload)))
	return err
}

// prefill uses concurrent calls, because Asynq has no batch enqueue.
func (a asynqQueue) prefill(ctx context.Context, jobs []job) error {
	return enqueueConcurrently(ctx, a, jobs)
}

func (a asynqQueue) startWorkers(_ context.Context, handle func(string)) (func() error, error) {
	workers := asynq.NewServer(a.redis, asynq.Config{Concurrency: handlers, TaskCheckInterval: time.Millisecond, LogLevel: asynq.ErrorLevel})
	err := workers.Start(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		handle(string(t.Payload()))
		return nil
	}))
	return func() error {
		workers.Shutdown()
		return nil
	}, err
}

func (a asynqQueue) counts(context.Context) (completed, remaining int, err error) {
	info, err := a.inspector.GetQueueInfo("default")
	if err != nil {
		return 0, 0, err
	}
	return info.ProcessedTotal - info.FailedTotal, info.Size, nil
}
