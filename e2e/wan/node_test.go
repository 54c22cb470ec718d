//go:build linux

package wan

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// These variables make the test binary run a node.
const (
	roleEnv   = "WAN_ROLE"
	listenEnv = "WAN_LISTEN"
	peersEnv  = "WAN_PEERS"
)

// The roles of nodes. The leader is the voter that all groups prefer.
const (
	roleLeader = "leader"
	roleVoter  = "voter"
	roleClient = "client"
)

const (
	voters   = 3
	items    = 128
	itemSize = 64 << 10
)

// node is the state of a child process. Voters have replicas of the collections, and other nodes have clients.
type node struct {
	net   *mosaik.Network
	small interface {
		Put(context.Context, int, []byte, ...collections.PutOption) (collections.Outcome[[]byte], error)
	}
	lock interface {
		Acquire(context.Context) (*collections.Lease, error)
	}
	bulk *collections.Map[int, []byte] // nil on a client

	lease      *collections.Lease
	firstTerms uint64 // the result of terms when the node became the leader
}

// runNode executes the command in each line of the standard input, and prints the command with "ok" or its error.
func runNode(ctx context.Context, role string) error {
	opts := []mosaik.Option{
		mosaik.WithReach(mosaik.LAN), mosaik.WithoutMDNS(), mosaik.WithoutRegistry(),
		mosaik.WithListen(os.Getenv(listenEnv)), mosaik.WithTags(role),
	}
	if peers := os.Getenv(peersEnv); peers != "" {
		opts = append(opts, mosaik.WithPeers(peers))
	}
	net, err := mosaik.New(ctx, "wan", opts...)
	if err != nil {
		return err
	}
	defer net.Close()
	n := &node{net: net}
	if err := n.open(role); err != nil {
		return err
	}
	commands := map[string]func(context.Context) error{
		"await leadership": n.awaitLeadership, "check terms": n.checkTerms,
		"acquire": n.acquire, "check lease": n.checkLease,
		"put": n.put, "import": n.importItems, "scan": n.scan,
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		command := input.Text()
		go func() { // Commands run concurrently, at most until the process exits.
			result := "ok"
			if err := commands[command](ctx); err != nil {
				result = err.Error()
			}
			fmt.Printf("%s: %s\n", command, result)
		}()
	}
	return nil
}

func (n *node) open(role string) error {
	var smallErr, lockErr, bulkErr error
	if role == roleClient {
		n.small, smallErr = collections.NewMapClient[int, []byte](n.net, "small")
		n.lock, lockErr = collections.NewLockClient(n.net, "lock")
	} else {
		opts := []collections.Option{collections.ExpectMembers(voters), collections.WithGroup(groups.PreferLeader(roleLeader))}
		n.small, smallErr = collections.NewMap[int, []byte](n.net, "small", opts...)
		n.lock, lockErr = collections.NewLock(n.net, "lock", opts...)
		n.bulk, bulkErr = collections.NewMap[int, []byte](n.net, "bulk", opts...)
	}
	return errors.Join(smallErr, lockErr, bulkErr)
}

// terms returns the sum of the terms of all groups, or zero unless they have all their voters and this node leads them.
func (n *node) terms() (sum uint64) {
	for _, g := range n.net.Status().Groups {
		if !g.Online || g.Voters < voters || g.Leader != n.net.ID() {
			return 0
		}
		sum += g.Term
	}
	return sum
}

func (n *node) awaitLeadership(context.Context) error {
	for n.firstTerms == 0 {
		time.Sleep(100 * time.Millisecond)
		n.firstTerms = n.terms()
	}
	return nil
}

func (n *node) checkTerms(context.Context) error {
	if n.terms() != n.firstTerms {
		return errors.New("a group has lost its leader or a voter")
	}
	return nil
}

func (n *node) acquire(ctx context.Context) (err error) {
	n.lease, err = n.lock.Acquire(ctx)
	return err
}

func (n *node) checkLease(context.Context) error {
	if chans.Ready(n.lease.Done()) {
		return errors.New("the lock was lost")
	}
	return nil
}

func (n *node) put(ctx context.Context) error {
	_, err := n.small.Put(ctx, 0, make([]byte, 64))
	return err
}

func (n *node) importItems(ctx context.Context) error {
	var errs [64]error
	var writers sync.WaitGroup
	for w := range errs {
		writers.Go(func() {
			for key := w; key < items && errs[w] == nil; key += len(errs) {
				value := make([]byte, itemSize)
				rand.Read(value)
				_, errs[w] = n.bulk.Put(ctx, key, value)
			}
		})
	}
	writers.Wait()
	return cmp.Or(errs[:]...)
}

func (n *node) scan(ctx context.Context) error {
	client, err := collections.NewMapClient[int, []byte](n.net, "bulk")
	if err != nil {
		return err
	}
	defer client.Close()
	size := 0
	for entry, err := range client.All(ctx) {
		if err != nil {
			return err
		}
		size += len(entry.Value)
	}
	if size != items*itemSize {
		return fmt.Errorf("read %d of %d bytes", size, items*itemSize)
	}
	return nil
}
