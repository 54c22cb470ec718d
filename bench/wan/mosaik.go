package main

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/nodes"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/streams"
)

// mosaikRoles use the default transports, timeouts and buffers. The stream and the calls share one connection.
var mosaikRoles = roles{
	voter:    onMosaik(mosaikVoter),
	producer: onMosaik(mosaikProducer), consumer: onMosaik(mosaikConsumer),
	logServer: onMosaik(mosaikLogServer), logReader: onMosaik(mosaikLogReader),
	logWorkers: onMosaik(mosaikLogWorkers), logCursor: onMosaik(mosaikLogCursor),
	queueServer: onMosaik(mosaikQueueServer), queueWorkers: onMosaik(mosaikQueueWorkers),
}

// onMosaik runs a role on a node with a store, whose peers are the nodes at the lower sites.
func onMosaik(start func(context.Context, nodeConfig, *mosaik.Network) (*node, error)) func(context.Context, nodeConfig) (*node, error) {
	return func(ctx context.Context, c nodeConfig) (*node, error) {
		opts := []mosaik.Option{mosaik.WithReach(mosaik.LAN), mosaik.WithSecret("a secret of sufficient length"), mosaik.WithoutMDNS(), mosaik.WithoutRegistry(), mosaik.WithListen(c.addr(c.Site))}
		for site := range c.Site {
			opts = append(opts, mosaik.WithPeers(c.addr(site)))
		}
		net, err := nodes.Start(ctx, new(harness.Cleanup), "bench wan", c.Dir, opts...)
		if err != nil {
			return nil, err
		}
		return start(ctx, c, net)
	}
}

func mosaikVoter(ctx context.Context, c nodeConfig, net *mosaik.Network) (*node, error) {
	opts := []collections.Option{collections.ExpectMembers(sites)}
	if c.EarlyCommit {
		opts = append(opts, collections.WithEarlyCommit())
	}
	m, err := collections.NewMap[string, []byte](net, "bench", opts...)
	if err != nil {
		return nil, err
	}
	n := &node{
		write: func(ctx context.Context) error {
			_, err := m.Put(ctx, "key", small)
			return err
		},
		read: func(ctx context.Context) error {
			err := m.Strong(ctx)
			m.Get("key")
			return err
		},
		watch: func(ctx context.Context, onEvent func()) error {
			for range m.Watch(ctx, m.Version()) {
				onEvent()
			}
			return ctx.Err()
		},
		isLeader: func() bool { return m.Status().Group.Role == groups.Leader },
	}
	return n, server.Poll(ctx, func() error {
		if m.Status().Group.Voters != sites {
			return errors.New("the map lacks a voter")
		}
		return nil
	})
}

func mosaikProducer(_ context.Context, _ nodeConfig, net *mosaik.Network) (*node, error) {
	if _, err := functions.Serve(net, "echo", func(_ context.Context, b []byte) ([]byte, error) { return b, nil }); err != nil {
		return nil, err
	}
	out, err := streams.Produce[[]byte](net, streams.OnLag(streams.Block))
	return &node{transfer: func(ctx context.Context, _ *atomic.Int64) error {
		err := out.When().Online(ctx)
		for err == nil {
			err = out.Send(ctx, item)
		}
		return err
	}}, err
}

func mosaikConsumer(_ context.Context, _ nodeConfig, net *mosaik.Network) (*node, error) {
	echo, callErr := functions.NewCaller[[]byte, []byte](net, "echo")
	in, streamErr := streams.Consume[[]byte](net)
	return &node{
		call: func(ctx context.Context) error {
			_, err := echo.Call(ctx, small)
			return err
		},
		transfer: func(ctx context.Context, received *atomic.Int64) error {
			for {
				value, err := in.Recv(ctx)
				if err != nil {
					return err
				}
				received.Add(int64(len(value)))
			}
		},
	}, errors.Join(callErr, streamErr)
}

func mosaikLogServer(ctx context.Context, c nodeConfig, net *mosaik.Network) (*node, error) {
	log, err := collections.NewLog[[]byte](net, "bench", collections.ExpectMembers(1))
	batch := slices.Repeat([][]byte{item}, 512)
	for n := 0; n < c.logItems() && err == nil; n += len(batch) {
		_, err = log.Append(ctx, batch...)
	}
	return new(node), err
}

func mosaikLogReader(_ context.Context, _ nodeConfig, net *mosaik.Network) (*node, error) {
	log, err := collections.NewLogClient[[]byte](net, "bench")
	return &node{transfer: func(ctx context.Context, received *atomic.Int64) error {
		for entry, err := range log.Read(ctx, collections.Oldest(), collections.Next()) {
			if err != nil {
				return err
			}
			received.Add(int64(len(entry.Value)))
		}
		return errors.New("the log has no more items")
	}}, err
}

func mosaikLogWorkers(_ context.Context, _ nodeConfig, net *mosaik.Network) (*node, error) {
	log, err := collections.NewLogClient[[]byte](net, "bench")
	return &node{transfer: func(ctx context.Context, received *atomic.Int64) error {
		return log.Workers("bench").RunPool(ctx, collections.Pool{Workers: poolSize}, func(_ context.Context, job *collections.LogJob[[]byte]) error {
			received.Add(int64(len(job.Item().Value)))
			return nil
		})
	}}, err
}

func mosaikLogCursor(_ context.Context, _ nodeConfig, net *mosaik.Network) (*node, error) {
	log, err := collections.NewLogClient[[]byte](net, "bench")
	return &node{transfer: func(ctx context.Context, received *atomic.Int64) error {
		return log.Cursor("bench").Run(ctx, func(_ context.Context, batch []collections.Item[[]byte]) error {
			received.Add(int64(len(batch)) * itemSize)
			return nil
		}, collections.BatchSize(cursorBatch))
	}}, err
}

func mosaikQueueServer(ctx context.Context, c nodeConfig, net *mosaik.Network) (*node, error) {
	queue, err := collections.NewPriorityQueue[int, int, []byte](net, "bench", collections.ExpectMembers(1))
	batch := make([]collections.JobSpec[int, int, []byte], 512)
	for n := 0; n < c.queueJobs() && err == nil; n += len(batch) {
		for i := range batch {
			batch[i].Key, batch[i].Value = n+i+1, item
		}
		_, err = queue.Enqueue(ctx, batch...)
	}
	return new(node), err
}

func mosaikQueueWorkers(_ context.Context, _ nodeConfig, net *mosaik.Network) (*node, error) {
	queue, err := collections.NewPriorityQueueClient[int, int, []byte](net, "bench")
	return &node{transfer: func(ctx context.Context, received *atomic.Int64) error {
		return queue.RunPool(ctx, collections.Pool{Workers: poolSize}, func(context.Context, *collections.Job[int, int, []byte]) error {
			received.Add(itemSize)
			return nil
		})
	}}, err
}
