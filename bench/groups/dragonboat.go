//go:build !only || dragonboat

package main

import (
	"context"
	"encoding/binary"
	"io"
	"path/filepath"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/statemachine"
)

func init() {
	systems["dragonboat"] = startDragonboat
	for _, name := range []string{"raft", "rsm", "transport", "grpc", "dragonboat", "logdb", "raftpb", "config", "settings", "order", "tan", "utils", "registry", "server", "id", "vfs", "gossip"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
}

const shard = 1

// startDragonboat starts a member with the timing that the godoc of config.Config and config.NodeHostConfig suggests: a
// tick of 100 ms and an election timeout of 1 s. Members use mutual TLS. Dragonboat always writes its log to files, so
// the in-memory scenarios use a RAM disk.
func startDragonboat(_ context.Context, p memberConfig) (member, error) {
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: p.Dir, RaftAddress: p.Addrs[p.Index], RTTMillisecond: 100,
		MutualTLS: true, CAFile: filepath.Join(p.Certs, "ca.pem"), CertFile: filepath.Join(p.Certs, "cert.pem"), KeyFile: filepath.Join(p.Certs, "key.pem"),
	})
	if err != nil {
		return nil, err
	}
	all := make(map[uint64]dragonboat.Target)
	for i, a := range p.Addrs {
		all[uint64(i+1)] = a
	}
	m := &dragonboatMember{keyless{}, host, uint64(p.Index + 1)}
	return m, host.StartReplica(all, false, func(uint64, uint64) statemachine.IStateMachine { return new(dragonboatCount) }, config.Config{
		ReplicaID: m.id, ShardID: shard, CheckQuorum: true, ElectionRTT: 10, HeartbeatRTT: 1, SnapshotEntries: 100_000, CompactionOverhead: 10_000,
	})
}

type dragonboatMember struct {
	keyless
	host *dragonboat.NodeHost
	id   uint64
}

func (m *dragonboatMember) execute(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout) // dragonboat requires a deadline
	defer cancel()
	_, err := m.host.SyncPropose(ctx, m.host.GetNoOPSession(shard), payload)
	return err
}

func (m *dragonboatMember) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := m.host.SyncRead(ctx, shard, nil)
	return err
}

func (m *dragonboatMember) isLeader() bool {
	leader, _, known, err := m.host.GetLeaderID(shard)
	return err == nil && known && leader == m.id
}

// dragonboatCount is a state machine that counts its commands.
type dragonboatCount struct{ n uint64 }

func (c *dragonboatCount) Update(statemachine.Entry) (statemachine.Result, error) {
	c.n++
	return statemachine.Result{Value: c.n}, nil
}

func (c *dragonboatCount) Lookup(any) (any, error) { return c.n, nil }

func (c *dragonboatCount) SaveSnapshot(w io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return binary.Write(w, binary.LittleEndian, c.n)
}

func (c *dragonboatCount) RecoverFromSnapshot(r io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	return binary.Read(r, binary.LittleEndian, &c.n)
}

func (c *dragonboatCount) Close() error { return nil }
