package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/nodes"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
)

const replicas = 3

// openReplica opens a replica in a subdirectory of the cluster's directory, whose path is also the network's name.
func openReplica(ctx context.Context, dir string, keepBytes int64, c *harness.Cleanup) (*collections.Log[[]byte], error) {
	net, err := nodes.Start(ctx, c, filepath.Dir(dir), dir)
	if err != nil {
		return nil, err
	}
	return collections.NewLog[[]byte](net, "bench", collections.ExpectMembers(replicas), collections.KeepBytes(keepBytes))
}

// byteLog is a replica or a client.
type byteLog interface {
	Append(context.Context, ...[]byte) (collections.Span, error)
}

func appendTo(log byteLog) func(context.Context, [][]byte) error {
	return func(ctx context.Context, items [][]byte) error {
		_, err := log.Append(ctx, items...)
		return err
	}
}

type mosaikStore struct{ leader *collections.Log[[]byte] }

func openMosaik(ctx context.Context, dir string, c *harness.Cleanup) (store, error) {
	s := new(mosaikStore)
	var all []*collections.Log[[]byte]
	for i := range replicas {
		r, err := openReplica(ctx, filepath.Join(dir, fmt.Sprint(i)), 0, c)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return s, server.Poll(ctx, func() error {
		for _, r := range all {
			if g := r.Status().Group; g.Online && g.Voters == replicas && g.Leader == g.Self {
				s.leader = r
				return nil
			}
		}
		return errors.New("no leader with three voters")
	})
}

func (s *mosaikStore) append(ctx context.Context, items [][]byte) error {
	return appendTo(s.leader)(ctx, items)
}

func (s *mosaikStore) replay(ctx context.Context, n int64, size int) error {
	for item, err := range s.leader.Read(ctx, collections.Oldest(), collections.Next()) {
		if err != nil || len(item.Value) != size {
			return fmt.Errorf("invalid item %d: %v", item.Offset, err)
		}
		n--
	}
	if n != 0 {
		return fmt.Errorf("%d items are missing", n)
	}
	return nil
}
