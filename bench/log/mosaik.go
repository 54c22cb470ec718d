package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/bench/server"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

const replicas = 3

// replica is a durable node with the log.
type replica struct {
	*collections.Log[[]byte]
	store logstore.Store
	net   *mosaik.Network
}

// openReplica opens a replica in a subdirectory of the cluster's directory, whose path is also the network's name.
func openReplica(ctx context.Context, dir string, keepBytes int64) (r *replica, err error) {
	r = new(replica)
	if r.store, err = pebble.Open(filepath.Join(dir, "store")); err != nil {
		return nil, err
	}
	r.net, err = mosaik.New(ctx, filepath.Dir(dir), mosaik.WithStorage(r.store), mosaik.WithKeyFile(filepath.Join(dir, "node.key")),
		mosaik.WithLogger(slog.New(slog.DiscardHandler)))
	if err == nil {
		r.Log, err = collections.NewLog[[]byte](r.net, "bench", collections.ExpectMembers(replicas), collections.KeepBytes(keepBytes))
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *replica) close() {
	if r.net != nil {
		r.net.Close()
	}
	r.store.Close()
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

type mosaikStore struct {
	all    []*replica
	leader *replica
}

func openMosaik(ctx context.Context, dir string) (store, error) {
	s := new(mosaikStore)
	for i := range replicas {
		r, err := openReplica(ctx, filepath.Join(dir, fmt.Sprint(i)), 0)
		if err != nil {
			s.close()
			return nil, err
		}
		s.all = append(s.all, r)
	}
	err := server.Poll(ctx, func() error {
		for _, r := range s.all {
			if g := r.Status().Group; g.Online && g.Voters == replicas && g.Leader == g.Self {
				s.leader = r
				return nil
			}
		}
		return errors.New("no leader with three voters")
	})
	if err != nil {
		s.close()
	}
	return s, err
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

func (s *mosaikStore) close() {
	for _, r := range s.all {
		r.close()
	}
}
