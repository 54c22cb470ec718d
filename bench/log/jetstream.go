package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/server"
)

const streamName = "BENCH"

type jetStreamStore struct {
	servers []*natsserver.Server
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

func (s *jetStreamStore) start(ctx context.Context, dir string, syncAlways bool) error {
	var ports []int
	var routes []*url.URL
	for range replicas {
		port, err := server.FreePort()
		if err != nil {
			return err
		}
		ports, routes = append(ports, port), append(routes, &url.URL{Scheme: "nats-route", Host: fmt.Sprint("127.0.0.1:", port)})
	}
	for i, port := range ports {
		member, err := natsserver.NewServer(&natsserver.Options{
			ServerName: fmt.Sprint("m", i), Host: "127.0.0.1", Port: natsserver.RANDOM_PORT, NoLog: true, NoSigs: true,
			JetStream: true, StoreDir: filepath.Join(dir, fmt.Sprint(i)), SyncAlways: syncAlways,
			Cluster: natsserver.ClusterOpts{Name: "bench", Host: "127.0.0.1", Port: port}, Routes: routes,
		})
		if err != nil {
			return err
		}
		member.Start()
		s.servers = append(s.servers, member)
	}
	if err := s.connect(s.servers[0]); err != nil {
		return err
	}
	return server.Poll(ctx, func() error {
		try, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := s.js.CreateOrUpdateStream(try, jetstream.StreamConfig{Name: streamName, Replicas: replicas}); err != nil {
			return err
		}
		for _, member := range s.servers {
			if member.JetStreamIsStreamLeader(natsserver.DEFAULT_GLOBAL_ACCOUNT, streamName) {
				return s.connect(member)
			}
		}
		return errors.New("the stream has no leader")
	})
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
	for _, member := range s.servers {
		member.Shutdown()
		member.WaitForShutdown()
	}
}
