//go:build !only || hashicorp || hashicorptls

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mosaik-go/mosaik/bench/certs"
)

// The TCP transport of hashicorp/raft has no TLS. The system hashicorptls adds TLS 1.3 to every connection, to match
// mosaik.
func init() {
	systems["hashicorp"] = func(_ context.Context, p memberConfig) (member, error) {
		transport, err := raft.NewTCPTransport(p.Addrs[p.Index], nil, 3, 10*time.Second, io.Discard)
		if err != nil {
			return nil, err
		}
		return startHashicorp(p, transport)
	}
	systems["hashicorptls"] = func(_ context.Context, p memberConfig) (member, error) {
		config, err := certs.Mutual(p.Certs)
		if err != nil {
			return nil, err
		}
		l, err := tls.Listen("tcp", p.Addrs[p.Index], config)
		if err != nil {
			return nil, err
		}
		return startHashicorp(p, raft.NewNetworkTransport(tlsLayer{l, config}, 3, 10*time.Second, io.Discard))
	}
}

// tlsLayer implements raft.StreamLayer over TLS.
type tlsLayer struct {
	net.Listener
	config *tls.Config
}

func (l tlsLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return tls.DialWithDialer(&net.Dialer{Timeout: timeout}, "tcp", string(to), l.config)
}

// startHashicorp starts a member with raft.DefaultConfig. A durable member uses the store that the README of
// hashicorp/raft recommends. Followers do not forward commands. Reads call VerifyLeader, which confirms leadership with
// a quorum.
func startHashicorp(p memberConfig, transport *raft.NetworkTransport) (member, error) {
	m := new(hashicorpMember)
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(p.Addrs[p.Index])
	config.LogOutput = io.Discard
	memory := raft.NewInmemStore()
	logs, stable, snapshots := raft.LogStore(memory), raft.StableStore(memory), raft.SnapshotStore(raft.NewInmemSnapshotStore())
	if p.Durable {
		var err error
		if m.store, err = hashicorpStore(filepath.Join(p.Dir, "raft.db")); err != nil {
			return nil, err
		}
		if logs, err = raft.NewLogCache(512, m.store); err != nil {
			return nil, err
		}
		stable = m.store
		if snapshots, err = raft.NewFileSnapshotStore(p.Dir, 1, io.Discard); err != nil {
			return nil, err
		}
	}
	fsm := raft.FSM(&m.count)
	if p.Database {
		fsm = hashicorpDatabase(p.Dir, config)
	}
	var err error
	if m.raft, err = raft.NewRaft(config, fsm, logs, stable, snapshots, transport); err != nil {
		return nil, err
	}
	var all raft.Configuration
	for _, a := range p.Addrs {
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(a), Address: raft.ServerAddress(a)})
	}
	if err := m.raft.BootstrapCluster(all).Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // as after a restart
		return nil, err
	}
	for { // wait for a leader
		if a, _ := m.raft.LeaderWithID(); a != "" {
			return m, nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// boltStore is the interface of the durable store.
type boltStore interface {
	raft.LogStore
	raft.StableStore
}

// hashicorpStore opens the durable store. It is nil in the programs that [build] creates, which do not link the store.
var hashicorpStore func(path string) (boltStore, error)

// hashicorpDatabase creates the state machine of the database scenarios, and adjusts config for it. It is nil in the same
// programs.
var hashicorpDatabase func(dir string, config *raft.Config) raft.FSM

type hashicorpMember struct {
	keyless
	raft  *raft.Raft
	store boltStore
	count hashicorpCount
}

func (m *hashicorpMember) execute(ctx context.Context) error { return m.submit(ctx, payload) }

func (m *hashicorpMember) submit(_ context.Context, cmd []byte) error {
	return mapNotLeader(m.raft.Apply(cmd, 5*time.Second).Error())
}

func (m *hashicorpMember) read(context.Context) error {
	err := m.raft.VerifyLeader().Error()
	m.count.Load()
	return mapNotLeader(err)
}

// mapNotLeader converts raft.ErrNotLeader to errUnsupported.
func mapNotLeader(err error) error {
	if errors.Is(err, raft.ErrNotLeader) {
		return errUnsupported
	}
	return err
}

func (m *hashicorpMember) isLeader() bool { return m.raft.State() == raft.Leader }

// hashicorpCount is a state machine that counts its commands.
type hashicorpCount struct{ atomic.Uint64 }

func (c *hashicorpCount) Apply(*raft.Log) any                 { return c.Add(1) }
func (c *hashicorpCount) Snapshot() (raft.FSMSnapshot, error) { return c, nil }
func (c *hashicorpCount) Restore(io.ReadCloser) error         { return nil }
func (c *hashicorpCount) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (c *hashicorpCount) Release()                            {}
