// Package natscluster runs a JetStream cluster in the process of a benchmark.
package natscluster

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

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
