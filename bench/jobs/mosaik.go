package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/nodes"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

type (
	priorityQueue = collections.PriorityQueue[int, int, string]
	jobSpec       = collections.JobSpec[int, int, string]
)

// mosaikQueue holds the handles of the workers' node and the producers' node.
type mosaikQueue struct{ q, producer *priorityQueue }

// openMosaik runs the workers and the producers on one follower.
func openMosaik(ctx context.Context, dir string, c *harness.Cleanup) (queue, error) {
	m, err := startCluster(ctx, dir, c)
	m.producer = m.q
	return m, err
}

// openMosaikApart runs the workers and the producers on different followers.
func openMosaikApart(ctx context.Context, dir string, c *harness.Cleanup) (queue, error) {
	return startCluster(ctx, dir, c)
}

// startCluster starts three nodes and returns the queues of the two followers.
func startCluster(ctx context.Context, dir string, c *harness.Cleanup) (mosaikQueue, error) {
	const replicas = 3
	var queues []*priorityQueue
	var peers []mosaik.PeerAddr
	for i := range replicas {
		q, addr, err := startNode(ctx, filepath.Join(dir, strconv.Itoa(i)), replicas, peers, c)
		if err != nil {
			return mosaikQueue{}, err
		}
		queues, peers = append(queues, q), append(peers, addr)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	var followers []*priorityQueue
	err := server.Poll(ctx, func() error {
		followers = nil
		for i, q := range queues {
			s := q.Status()
			if !s.Online || s.Group.Voters != replicas {
				return fmt.Errorf("node %d is not online with %d voters: %s", i, replicas, s.Reason)
			}
			if s.Group.Role == groups.Follower {
				followers = append(followers, q)
			}
		}
		if len(followers) != replicas-1 {
			return errors.New("the nodes do not agree on a leader")
		}
		return nil
	})
	if err != nil {
		return mosaikQueue{}, err
	}
	return mosaikQueue{followers[0], followers[1]}, nil
}

// startNode starts a node on loopback and opens the queue. If dir is empty, the node keeps the queue in memory.
func startNode(ctx context.Context, dir string, replicas int, peers []mosaik.PeerAddr, c *harness.Cleanup) (q *priorityQueue, addr mosaik.PeerAddr, err error) {
	opts := []mosaik.Option{mosaik.WithReach(mosaik.Host), mosaik.WithListen("/ip4/127.0.0.1/tcp/0"), mosaik.WithoutRegistry()}
	if len(peers) > 0 {
		opts = append(opts, mosaik.WithBootstrap(peers...))
	}
	net, err := nodes.Start(ctx, c, "bench jobs", dir, opts...)
	if err != nil {
		return nil, addr, err
	}
	q, err = collections.NewPriorityQueue[int, int, string](net, "jobs", collections.ExpectMembers(replicas))
	return q, net.Addr(), err
}

func (m mosaikQueue) enqueue(ctx context.Context, j job) error {
	_, err := m.producer.Enqueue(ctx, jobSpec{Key: j.id, Value: j.payload})
	return err
}

func (m mosaikQueue) prefill(ctx context.Context, jobs []job) error {
	specs := make([]jobSpec, len(jobs))
	for i, j := range jobs {
		specs[i] = jobSpec{Key: j.id, Value: j.payload}
	}
	_, err := m.q.Enqueue(ctx, specs...)
	return err
}

func (m mosaikQueue) startWorkers(ctx context.Context, handle func(string)) (func() error, error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		done <- m.q.RunPool(ctx, collections.Pool{Workers: handlers}, func(_ context.Context, j *collections.Job[int, int, string]) error {
			handle(j.Entry().Value)
			return nil
		})
	}()
	return func() error {
		cancel()
		err := <-done
		if err == nil && m.q.Status().Group.Role == groups.Leader {
			err = errors.New("the follower became the leader, so the measurement is invalid")
		}
		return err
	}, nil
}

func (m mosaikQueue) counts(context.Context) (completed, remaining int, err error) {
	s := m.q.Status().Jobs
	return int(s.Completed), s.Ready + s.Delayed + s.Taken + s.Failed, nil
}
