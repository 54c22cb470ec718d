package main

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/natscluster"
)

const streamName = "BENCH"

// jetStream is a configuration of JetStream.
type jetStream struct{ syncAlways bool }

type jetStreamStore struct{ js jetstream.JetStream }

func (j jetStream) open(ctx context.Context, dir string, c *harness.Cleanup) (store, error) {
	servers, err := natscluster.Start(dir, replicas, j.syncAlways)
	if err != nil {
		return nil, err
	}
	c.Add(servers.Close)
	js, err := natscluster.Connect(c, "", nats.InProcessServer(servers[0]))
	if err != nil {
		return nil, err
	}
	leader, err := servers.CreateStream(ctx, js, streamName)
	if err != nil {
		return nil, err
	}
	js, err = natscluster.Connect(c, "", nats.InProcessServer(leader))
	return &jetStreamStore{js}, err
}

func (s *jetStreamStore) append(ctx context.Context, items [][]byte) (err error) {
	if len(items) == 1 {
		_, err := s.js.Publish(ctx, streamName, items[0])
		return err
	}
	acks := make([]jetstream.PubAckFuture, len(items))
	for i, item := range items {
		if acks[i], err = s.js.PublishAsync(streamName, item); err != nil {
			return err
		}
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
	return nil
}

func (s *jetStreamStore) replay(ctx context.Context, n int64, size int) error {
	consumer, err := s.js.OrderedConsumer(ctx, streamName, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(4096))
	if err != nil {
		return err
	}
	defer messages.Stop()
	defer context.AfterFunc(ctx, messages.Stop)()
	for i := range n {
		if m, err := messages.Next(); err != nil || len(m.Data()) != size {
			return fmt.Errorf("invalid item %d: %v", i+1, err)
		}
	}
	return nil
}
