//go:build !only || nats

package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mosaik-go/mosaik/bench/certs"
)

func init() { systems["nats"] = startNATS }

const stream = "BENCH"

// startNATS starts a server and creates a stream with three replicas, in memory or in files. A durable server sets
// sync_interval to "always", because it otherwise acknowledges writes before syncing them (docs.nats.io, JetStream,
// "Syncing data to disk"). Routes use TLS. Callers connect in-process, without a socket. JetStream does not guarantee
// linearizable reads.
func startNATS(ctx context.Context, p memberConfig) (member, error) {
	tls, err := certs.Mutual(p.Certs)
	if err != nil {
		return nil, err
	}
	opts := &server.Options{
		ServerName: fmt.Sprint("m", p.Index), Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true,
		JetStream: true, StoreDir: p.Dir, SyncAlways: p.Durable,
		Cluster: server.ClusterOpts{Name: "bench", Host: "127.0.0.1", TLSConfig: tls, TLSTimeout: 5},
	}
	for i, a := range p.Addrs {
		if i == p.Index {
			opts.Cluster.Port, _ = strconv.Atoi(a[strings.LastIndexByte(a, ':')+1:])
		} else {
			opts.Routes = append(opts.Routes, &url.URL{Scheme: "nats-route", Host: a})
		}
	}
	m := new(natsMember)
	if m.server, err = server.NewServer(opts); err != nil {
		return nil, err
	}
	m.server.Start()
	if m.conn, err = nats.Connect("", nats.InProcessServer(m.server), nats.MaxReconnects(-1)); err != nil {
		return nil, err
	}
	if m.stream, err = jetstream.New(m.conn); err != nil {
		return nil, err
	}
	storage := jetstream.MemoryStorage
	if p.Durable {
		storage = jetstream.FileStorage
	}
	for { // retry until the servers have elected a metadata leader
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := m.stream.CreateStream(try, jetstream.StreamConfig{Name: stream, Subjects: []string{stream}, Replicas: 3, Storage: storage})
		if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			err = nil
		}
		if err == nil && p.Keys {
			m.keys, err = m.stream.CreateOrUpdateKeyValue(try, jetstream.KeyValueConfig{Bucket: stream, Replicas: 3, Storage: storage})
		}
		cancel()
		if err == nil {
			return m, nil
		}
		if ctx.Err() != nil {
			return nil, errors.Join(ctx.Err(), err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

type natsMember struct {
	server *server.Server
	conn   *nats.Conn
	stream jetstream.JetStream
	keys   jetstream.KeyValue
}

func (m *natsMember) execute(ctx context.Context) error {
	_, err := m.stream.Publish(ctx, stream, payload)
	return err
}

func (m *natsMember) read(context.Context) error { return errUnsupported }

func (m *natsMember) put(ctx context.Context) error {
	_, err := m.keys.Put(ctx, strconv.FormatUint(randomKey(), 10), payload)
	return err
}

func (m *natsMember) get(ctx context.Context) error {
	_, err := m.keys.Get(ctx, strconv.FormatUint(randomKey(), 10))
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil
	}
	return err
}

func (m *natsMember) isLeader() bool {
	return m.server.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream)
}

func (m *natsMember) isKeyLeader() bool {
	return m.server.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, "KV_"+stream)
}
