//go:build !only || etcd

package main

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
)

func init() { systems["etcd"] = startEtcd }

// startEtcd starts a member with the defaults of embed.NewConfig (a heartbeat interval of 100 ms and an election
// timeout of 1 s), and with peer TLS as described in etcd's documentation on transport security. Callers use v3client,
// which calls the member in-process without a socket. etcd always writes its log to files, so the in-memory scenarios
// use a RAM disk.
func startEtcd(ctx context.Context, p memberConfig) (member, error) {
	config := embed.NewConfig()
	config.Name = fmt.Sprint("m", p.Index)
	config.Dir = p.Dir
	config.LogLevel, config.LogOutputs = "fatal", []string{"/dev/null"}
	peer := url.URL{Scheme: "https", Host: p.Addrs[p.Index]}
	client := url.URL{Scheme: "unix", Path: filepath.Join(p.Dir, "client")}
	config.ListenPeerUrls, config.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	config.ListenClientUrls, config.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	config.PeerTLSInfo = transport.TLSInfo{
		CertFile: filepath.Join(p.Certs, "cert.pem"), KeyFile: filepath.Join(p.Certs, "key.pem"), TrustedCAFile: filepath.Join(p.Certs, "ca.pem"), ClientCertAuth: true,
	}
	var all []string
	for i, a := range p.Addrs {
		all = append(all, fmt.Sprintf("m%d=https://%s", i, a))
	}
	config.InitialCluster = strings.Join(all, ",")
	server, err := embed.StartEtcd(config)
	if err != nil {
		return nil, err
	}
	select {
	case <-server.Server.ReadyNotify():
		return &etcdMember{server, v3client.New(server.Server)}, nil
	case <-ctx.Done():
		server.Close()
		return nil, ctx.Err()
	}
}

type etcdMember struct {
	server *embed.Etcd
	client *clientv3.Client
}

func (m *etcdMember) execute(ctx context.Context) error {
	_, err := m.client.Put(ctx, "key", string(payload))
	return err
}

func (m *etcdMember) read(ctx context.Context) error {
	_, err := m.client.Get(ctx, "key")
	return err
}

func (m *etcdMember) put(ctx context.Context) error {
	_, err := m.client.Put(ctx, strconv.FormatUint(randomKey(), 10), string(payload))
	return err
}

func (m *etcdMember) get(ctx context.Context) error {
	_, err := m.client.Get(ctx, strconv.FormatUint(randomKey(), 10), clientv3.WithSerializable())
	return err
}

func (m *etcdMember) isLeader() bool { return m.server.Server.Leader() == m.server.Server.MemberID() }
