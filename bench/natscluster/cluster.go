// Package natscluster runs a NATS server or a JetStream cluster in the process of a benchmark.
package natscluster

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

	"github.com/mosaik-go/mosaik/bench/certs"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/server"
)

// Cluster holds running servers that listen on loopback.
type Cluster []*natsserver.Server

// Start starts n servers that store their streams below dir, and waits until they accept connections.
func Start(dir string, n int, syncAlways bool) (c Cluster, err error) {
	var ports []int
	var routes []*url.URL
	for range n {
		port, err := server.FreePort()
		if err != nil {
			return nil, err
		}
		ports, routes = append(ports, port), append(routes, &url.URL{Scheme: "nats-route", Host: fmt.Sprint("127.0.0.1:", port)})
	}
	for i, port := range ports {
		member, err := natsserver.NewServer(&natsserver.Options{
			ServerName: fmt.Sprint("m", i), Host: "127.0.0.1", Port: natsserver.RANDOM_PORT, NoLog: true, NoSigs: true,
			JetStream: true, StoreDir: filepath.Join(dir, fmt.Sprint(i)), SyncAlways: syncAlways,
			Cluster: natsserver.ClusterOpts{Name: "bench", Host: "127.0.0.1", Port: port}, Routes: routes,
		})
		if err == nil {
			member.Start()
			c = append(c, member)
			if !member.ReadyForConnections(time.Minute) {
				err = errors.New("a NATS server has not started")
			}
		}
		if err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// StartOne starts one server without JetStream, and registers its shutdown with c. It returns a function that opens a
// connection, which c also closes. With secure, the connections use TLS 1.3.
func StartOne(c *harness.Cleanup, opts *natsserver.Options, secure bool) (connect func() (*nats.Conn, error), err error) {
	opts.Host, opts.Port, opts.NoSigs, opts.NoLog = "127.0.0.1", natsserver.RANDOM_PORT, true, true
	var clientOpts []nats.Option
	if secure {
		serverTLS, clientTLS, err := certs.SelfSigned()
		if err != nil {
			return nil, err
		}
		opts.TLSConfig, opts.TLSTimeout, clientOpts = serverTLS, 5, []nats.Option{nats.Secure(clientTLS)}
	}
	srv, err := natsserver.NewServer(opts)
	if err != nil {
		return nil, err
	}
	srv.Start()
	c.Add(Cluster{srv}.Close)
	if !srv.ReadyForConnections(10 * time.Second) {
		return nil, errors.New("the NATS server has not started")
	}
	return func() (*nats.Conn, error) {
		conn, err := nats.Connect(srv.ClientURL(), clientOpts...)
		c.Add(conn.Close)
		return conn, err
	}, nil
}

// Connect opens a connection to JetStream, which c closes.
func Connect(c *harness.Cleanup, url string, opts ...nats.Option) (jetstream.JetStream, error) {
	conn, err := nats.Connect(url, opts...)
	if err != nil {
		return nil, err
	}
	c.Add(conn.Close)
	return jetstream.New(conn)
}

// CreateStream creates a file stream with a replica on each server, and returns its leader.
func (c Cluster) CreateStream(ctx context.Context, js jetstream.JetStream, name string) (leader *natsserver.Server, err error) {
	err = server.Poll(ctx, func() error {
		try, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := js.CreateOrUpdateStream(try, jetstream.StreamConfig{Name: name, Replicas: len(c)}); err != nil {
			return err
		}
		for _, leader = range c {
			if leader.JetStreamIsStreamLeader(natsserver.DEFAULT_GLOBAL_ACCOUNT, name) {
				return nil
			}
		}
		return errors.New("the stream has no leader")
	})
	return leader, err
}

// Close stops the servers.
func (c Cluster) Close() {
	for _, member := range c {
		member.Shutdown()
		member.WaitForShutdown()
	}
}
