package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/nodes"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
)

const members = 3

func startMosaik(ctx context.Context, dir string, c *harness.Cleanup) (client, error) {
	var replica *collections.Map[string, string]
	for i := range members {
		net, err := nodes.Start(ctx, c, dir, filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return client{}, err
		}
		if replica, err = collections.NewMap[string, string](net, "bench", collections.ExpectMembers(members)); err != nil {
			return client{}, err
		}
	}
	if err := server.Poll(ctx, func() error {
		if g := replica.Status().Group; !g.Online || g.Voters != members {
			return errors.New("no leader with three voters")
		}
		return nil
	}); err != nil {
		return client{}, err
	}
	m, err := connectToLeader(ctx, dir, replica, c)
	return client{
		put: func(ctx context.Context, key string) error {
			_, err := m.Put(ctx, key, value)
			return err
		},
		watch: func(ctx context.Context, prefix string, event func()) {
			for range m.WatchPrefix(ctx, prefix, 0) {
				event()
			}
		},
	}, err
}

// connectToLeader starts client nodes until one of them chooses the leader as its member.
func connectToLeader(ctx context.Context, network string, replica *collections.Map[string, string], c *harness.Cleanup) (*collections.MapClient[string, string], error) {
	for range 100 {
		net, err := nodes.Start(ctx, c, network, "")
		if err != nil {
			return nil, err
		}
		m, err := collections.NewMapClient[string, string](net, "bench")
		if err != nil {
			return nil, err
		}
		if err := m.When().Online(ctx); err != nil || m.Connection().Member == replica.Status().Group.Leader {
			return m, err
		}
		net.Close()
	}
	return nil, errors.New("no client has chosen the leader")
}

func startEtcd(ctx context.Context, dir string, c *harness.Cleanup) (client, error) {
	var urls [2 * members][]url.URL // for peers, and then for clients
	var cluster []string
	for i := range urls {
		port, err := server.FreePort()
		if err != nil {
			return client{}, err
		}
		urls[i] = []url.URL{{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", port)}}
		cluster = append(cluster, fmt.Sprintf("m%d=%s", i, &urls[i][0]))
	}
	var all []*embed.Etcd
	for i := range members {
		config := embed.NewConfig()
		config.Name, config.Dir = fmt.Sprint("m", i), filepath.Join(dir, fmt.Sprint(i))
		config.LogLevel, config.LogOutputs = "fatal", []string{"/dev/null"}
		config.ListenPeerUrls, config.AdvertisePeerUrls = urls[i], urls[i]
		config.ListenClientUrls, config.AdvertiseClientUrls = urls[members+i], urls[members+i]
		config.InitialCluster = strings.Join(cluster[:members], ",")
		e, err := embed.StartEtcd(config)
		if err != nil {
			return client{}, err
		}
		c.Add(e.Close)
		all = append(all, e)
	}
	var cl *clientv3.Client
	if err := server.Poll(ctx, func() (err error) {
		for i, e := range all {
			if e.Server.Leader() == e.Server.MemberID() {
				cl, err = clientv3.NewFromURL(urls[members+i][0].String())
				return err
			}
		}
		return errors.New("no leader")
	}); err != nil {
		return client{}, err
	}
	c.Add(func() { cl.Close() })
	return client{
		put: func(ctx context.Context, key string) error {
			_, err := cl.Put(ctx, key, value)
			return err
		},
		watch: func(ctx context.Context, prefix string, event func()) {
			for response := range cl.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
				for range response.Events {
					event()
				}
			}
		},
	}, nil
}
