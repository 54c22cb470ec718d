package collections_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/testnet"
)

// backUp saves the collections of a node. Its result returns the option that restores one of them.
func backUp(t *testing.T, node *mosaik.Network) func(name string) collections.Option {
	dir := t.TempDir()
	must(backup.WriteDir(t.Context(), node, dir))
	return func(name string) collections.Option {
		return collections.WithGroup(groups.StartFrom(groups.BackupIn(dir, name)))
	}
}

// A log ignores a claim that a worker has prepared before a restore. The worker must prepare a new one.
func TestWorkersClaimAcrossRestore(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		const delay = 100 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		log, client := openPayments(t, net.Node(0)), must(collections.NewLogClient[payment](net.Node(1), "payments"))
		taken := make(chan error, 1)
		go func() {
			_, err := client.Workers("w").Take(ctx, time.Minute)
			taken <- err
		}()
		net.WaitFor("the worker group exists", func() bool { return len(must(log.Info(ctx)).Workers) > 0 })
		net.SetLinks(testnet.Link{Delay: delay})
		time.Sleep(5 * delay)
		appendPayments(t, log, 1, 1, 0)
		restore := backUp(t, net.Node(0))
		time.Sleep(delay * 3 / 2) // the worker has learned of the item, and its claim is in flight
		log.Close()
		openPayments(t, net.Node(0), restore("payments"))
		checkNoError(t, <-taken)
	})
}
