package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/natscluster"
	"github.com/mosaik-go/mosaik/bench/server"
)

type jetStreamServers struct {
	servers natscluster.Cluster
	js      jetstream.JetStream
	filled  bool // the backlog is complete
}

// startJetStream installs the NATS clients in dir, and starts the servers.
func startJetStream(ctx context.Context, dir string, c *harness.Cleanup) (cluster, error) {
	for _, args := range [][]string{
		{*python, "-m", "pip", "install", "--target", ".", "--requirement", "requirements.txt"},
		{"npm", "install", "--omit=dev", "--no-audit", "--no-fund"},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = dir
		if output, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("install a NATS client with %q: %w\n%s", args, err, output)
		}
	}
	servers, err := natscluster.Start(dir, 3, true)
	if err != nil {
		return nil, err
	}
	c.Add(servers.Close)
	js, err := natscluster.Connect(c, servers[0].ClientURL())
	return &jetStreamServers{servers: servers, js: js}, err
}

func (j *jetStreamServers) prepare(ctx context.Context, t *task) error {
	leader, err := j.servers.CreateStream(ctx, j.js, t.Source)
	if err != nil {
		return err
	}
	t.System, t.URL = "jetstream", leader.ClientURL()
	if t.Kind == appendKind {
		return nil
	}
	t.Backlog = *items
	if err := j.fill(ctx); err != nil {
		return err
	}
	config := jetstream.ConsumerConfig{Durable: t.Consumer, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1}
	if t.Kind == cursorKind {
		config.AckPolicy = jetstream.AckAllPolicy
	}
	if _, err := j.js.CreateConsumer(ctx, t.Source, config); err != nil {
		return err
	}
	return j.moveConsumer(ctx, t, leader)
}

// fill appends the backlog on its first call.
func (j *jetStreamServers) fill(ctx context.Context) error {
	if j.filled {
		return nil
	}
	j.filled = true
	const window = 2000 // below the client's limit of pending acknowledgments
	for first := 0; first < *items; first += window {
		var acks []jetstream.PubAckFuture
		for row := first; row < min(first+window, *items); row++ {
			ack, err := j.js.PublishAsync(backlogLog, item(row))
			if err != nil {
				return err
			}
			acks = append(acks, ack)
		}
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// moveConsumer makes the given server the leader of the task's consumer. JetStream would choose a random one.
func (j *jetStreamServers) moveConsumer(ctx context.Context, t *task, to *natsserver.Server) error {
	subject := fmt.Sprintf(natsserver.JSApiConsumerLeaderStepDownT, t.Source, t.Consumer)
	request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, to.Name())
	return server.Poll(ctx, func() error {
		if to.JetStreamIsConsumerLeader(natsserver.DEFAULT_GLOBAL_ACCOUNT, t.Source, t.Consumer) {
			return nil
		}
		_, err := j.js.Conn().Request(subject, request, 200*time.Millisecond)
		return errors.Join(errors.New("the consumer has another leader than its stream"), err)
	})
}

func (j *jetStreamServers) count(ctx context.Context, t *task) (int, error) {
	if t.Kind == appendKind {
		stream, err := j.js.Stream(ctx, t.Source)
		if err != nil {
			return 0, err
		}
		return int(stream.CachedInfo().State.Msgs), nil
	}
	consumer, err := j.js.Consumer(ctx, t.Source, t.Consumer)
	if err != nil {
		return 0, err
	}
	return int(consumer.CachedInfo().AckFloor.Stream), nil
}

func (j *jetStreamServers) remove(ctx context.Context, t *task) error {
	return j.js.DeleteConsumer(ctx, t.Source, t.Consumer)
}
