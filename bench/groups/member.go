package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik/bench/certs"
	"github.com/mosaik-go/mosaik/bench/server"
)

// member is one of the three members of a cluster.
type member interface {
	// execute replicates one command of 64 bytes. It returns when the command is committed and, if the system waits for
	// that, applied.
	execute(ctx context.Context) error
	// read performs a linearizable read.
	read(ctx context.Context) error
	keyValueStore
	isLeader() bool
}

// keyValueStore is the part of a member that the put and get scenarios use.
type keyValueStore interface {
	put(ctx context.Context) error // writes 64 bytes to one of 10,000 keys
	get(ctx context.Context) error // reads one key, from the local replica if the system has one
}

// keyGroup is implemented by members that keep their keys in a separate Raft group, which may have a different leader.
type keyGroup interface{ isKeyLeader() bool }

// errUnsupported is returned for operations that a system does not support. The table cell stays empty.
var errUnsupported = errors.New("not supported")

// memberConfig describes the addresses and files of one member.
type memberConfig struct {
	Index   int       // this member's index in Addrs
	Addrs   [3]string // host:port of all members
	Dir     string    // this member's data directory; on a RAM disk unless Durable is set
	Durable bool
	Certs   string // directory that holds ca.pem, cert.pem and key.pem
	features
}

// features are the settings in which the clusters of the suites differ.
type features struct {
	Keys        bool // whether puts and gets are measured too
	EarlyCommit bool // mosaik uses groups.WithEarlyCommit; the other systems ignore it
	Database    bool // the state machine is a database instead of a counter; only for databaseSystems
}

// systems maps the name of each system to the function that starts a member. Each system's file registers its entry.
var systems = make(map[string]func(context.Context, memberConfig) (member, error))

// floorSystem is the name of floorMember, which supports only one caller and has no failover.
const floorSystem = "floor"

// baselineSystem is the name of mosaik in the program that -baseline names.
const baselineSystem = "baseline"

// payload is used as the command and as the value of puts.
var payload = make([]byte, 64)

// randomKey returns a random key for a put or a get.
func randomKey() uint64 { return rand.Uint64N(10_000) }

// keyless is embedded by the members of systems that have no key-value store.
type keyless struct{}

func (keyless) put(context.Context) error { return errUnsupported }
func (keyless) get(context.Context) error { return errUnsupported }

// newConfigs creates the directories, certificates and addresses of three members under root.
func newConfigs(root string, durable bool) (out [3]memberConfig, err error) {
	if !durable {
		root = "/dev/shm" // a RAM disk makes syncs free for systems that always write files
	}
	if root, err = os.MkdirTemp(root, "bench-groups-"); err != nil {
		return out, err
	}
	if err := certs.Write(root); err != nil {
		return out, err
	}
	var addrs [3]string
	for i := range addrs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return out, err
		}
		defer l.Close()
		addrs[i] = l.Addr().String()
	}
	for i := range out {
		out[i] = memberConfig{Index: i, Addrs: addrs, Dir: filepath.Join(root, "m"+string(rune('0'+i))), Durable: durable, Certs: root}
		if err := os.Mkdir(out[i].Dir, 0o700); err != nil {
			return out, err
		}
	}
	return out, nil
}

// role selects the member that the callers of a scenario use.
type role func(member) bool

func follower(m member) bool { return !m.isLeader() }

// keyLeader selects the leader of the key-value store.
func keyLeader(m member) bool {
	if k, ok := m.(keyGroup); ok {
		return k.isKeyLeader()
	}
	return m.isLeader()
}

// waitReady waits until a command succeeds, or is rejected because another member is the leader.
func waitReady(ctx context.Context, m member) error {
	return server.Poll(ctx, func() error {
		short, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		if err := m.execute(short); !errors.Is(err, errUnsupported) {
			return err
		}
		return nil
	})
}
