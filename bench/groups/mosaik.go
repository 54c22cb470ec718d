//go:build !only || mosaik

package main

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

func init() { systems["mosaik"] = startMosaik }

// startMosaik starts a member as described in docs/guide/groups.md and, if it is durable, in docs/operate/storage.md.
// Connections always use TLS 1.3.
func startMosaik(ctx context.Context, p memberConfig) (member, error) {
	m := new(mosaikMember)
	listen := "/ip4/" + strings.Replace(p.Addrs[p.Index], ":", "/tcp/", 1)
	opts := []mosaik.Option{mosaik.WithListen(listen), mosaik.WithPeers(p.Addrs[:]...), mosaik.WithoutRegistry(),
		mosaik.WithLogger(slog.New(slog.DiscardHandler))}
	if p.Durable {
		storage, err := mosaikStore(p.Dir)
		if err != nil {
			return nil, err
		}
		opts = append(opts, storage, mosaik.WithKeyFile(p.Dir+".key"))
	}
	var err error
	if m.net, err = mosaik.New(ctx, "bench groups", opts...); err != nil {
		return nil, err
	}
	groupOpts := []groups.Option{groups.ExpectMembers(3)}
	if p.EarlyCommit {
		groupOpts = append(groupOpts, mosaikEarlyCommit...)
	}
	if key := groups.KeyFrom("bench groups"); p.Database {
		m.group, err = mosaikDatabase(m.net, key, p.Dir, groupOpts...)
	} else {
		m.group, err = groups.Join(m.net, key, func() *count { return new(count) }, groupOpts...)
	}
	if err != nil {
		return nil, err
	}
	if p.Keys {
		if m.keyValueStore, err = mosaikKeys(ctx, m.net); err != nil {
			return nil, err
		}
	}
	for m.group.Status().Voters != 3 && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	return m, ctx.Err()
}

// These functions open the durable store, the map and the group with a database. They are nil in the programs that
// [build] creates, which link none of them.
var (
	mosaikStore    func(dir string) (mosaik.Option, error)
	mosaikKeys     func(context.Context, *mosaik.Network) (keyValueStore, error)
	mosaikDatabase func(net *mosaik.Network, key groups.Key, dir string, opts ...groups.Option) (*mosaikGroup, error)
)

// mosaikEarlyCommit is empty in a baseline, whose release may lack the option.
var mosaikEarlyCommit []groups.Option

type mosaikGroup = groups.Group[[64]byte, struct{}, uint64]

type mosaikMember struct {
	keyValueStore
	net   *mosaik.Network
	group *mosaikGroup
}

func (m *mosaikMember) execute(ctx context.Context) error { return m.submit(ctx, payload) }

func (m *mosaikMember) submit(ctx context.Context, cmd []byte) error {
	_, err := m.group.Execute(ctx, [64]byte(cmd))
	return err
}

func (m *mosaikMember) read(ctx context.Context) error {
	_, err := m.group.Query(ctx, struct{}{}, groups.Strong)
	return err
}

func (m *mosaikMember) isLeader() bool { return m.group.IsLeader() }

func (m *mosaikMember) isKeyLeader() bool { return m.keyValueStore.(keyGroup).isKeyLeader() }

// count is a state machine that counts its commands.
type count struct{ n uint64 }

func (*count) Signature() id.ID { return id.Of("bench count v1") }

func (c *count) Apply(groups.ApplyContext, [64]byte) uint64 {
	c.n++
	return c.n
}

func (c *count) Query(struct{}) uint64 { return c.n }
