package main

import (
	"context"
	"fmt"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/natscluster"
)

const streamName = "BENCH"

type jetStreamStore struct {
	servers natscluster.Cluster
	conn    *nats.Conn
	js      jetstream.JetStream
}

func openJetStream(ctx context.Context, dir string, syncAlways bool) (store, error) {
	s := new(jetStreamStore)
	err := s.start(ctx, dir, syncAlways)
	if err != nil {
		s.close()
	}
	return s, err
}

func (s *jetStreamStore) start(ctx context.Context, dir string, syncAlways bool) (err error) {
	if s.servers, err = natscluster.Start(dir, replicas, syncAlways); err != nil {
		return err
	}
	if err := s.connect(s.servers[0]); err != nil {
		return err
	}
	leader, err := s.servers.CreateStream(ctx, s.js, streamName)
	if err != nil {
		return err
	}
	return s.connect(leader)
}

// connect replaces the connection.
func (s *jetStreamStore) connect(member *natsserver.Server) (err error) {
	s.conn.Close()
	if s.conn, err = nats.Connect("", nats.InProcessServer(member)); err == nil {
		s.js, err = jetstream.New(s.conn)
	}
	return err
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

func (s *jetStreamStore) close() {
	s.conn.Close()
	s.servers.Close()
}
