//go:build !only

package main

import (
	"context"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

func init() {
	mosaikStore = func(dir string) (mosaik.Option, error) {
		store, err := pebble.Open(dir)
		if err != nil {
			return nil, err
		}
		return mosaik.WithStorage(store), nil
	}
	mosaikKeys = func(ctx context.Context, net *mosaik.Network) (keyValueStore, error) {
		m, err := collections.NewMap[uint64, [64]byte](net, "bench", collections.ExpectMembers(3))
		if err != nil {
			return nil, err
		}
		return mosaikMap{m}, m.When().Online(ctx)
	}
}

type mosaikMap struct {
	*collections.Map[uint64, [64]byte]
}

func (m mosaikMap) put(ctx context.Context) error {
	_, err := m.Put(ctx, randomKey(), [64]byte{})
	return err
}

func (m mosaikMap) get(context.Context) error {
	m.Get(randomKey())
	return nil
}

func (m mosaikMap) isKeyLeader() bool { return m.Status().Group.Role == groups.Leader }
