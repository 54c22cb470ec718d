package sizetest

import (
	"bytes"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// counter counts the bytes of its commands.
type counter struct{ bytes int }

func (*counter) Signature() id.ID { return id.Of("counter") }

func (c *counter) Apply(_ groups.ApplyContext, text string) int {
	c.bytes += len(text)
	return c.bytes
}

func (c *counter) Query(struct{}) int { return c.bytes }

func join(t *testing.T, net *mosaik.Network, members int, opts ...groups.Option) *groups.Group[string, struct{}, int] {
	opts = append(opts, groups.ExpectMembers(members))
	return must(groups.Join(net, groups.KeyFrom("counter"), func() *counter { return new(counter) }, opts...))(t)
}

func TestLargestCommands(t *testing.T) {
	simulate(t, 3, func(t *testing.T, net *testnet.Sim) {
		members := []*groups.Group[string, struct{}, int]{join(t, net.Node(0), 3), join(t, net.Node(1), 3), join(t, net.Node(2), 3)}
		const prefix = 4 // the length of a string
		command := tooLarge[:groups.MaxCallBytes-prefix]
		errs := make(chan error)
		for _, g := range members {
			_, err := g.Execute(t.Context(), command+"x")
			wantError(t, err, groups.ErrTooLarge, "the limit is 4194304")
			go func() {
				_, err := g.Execute(t.Context(), command)
				errs <- err
			}()
		}
		for range members {
			check(t, <-errs)
		}
		for _, g := range members {
			if got := must(g.Query(t.Context(), struct{}{}, groups.Strong))(t).Value; got != 3*len(command) {
				t.Errorf("the member has applied %d bytes", got)
			}
		}
	})
}

func TestBackupOfLargestCommand(t *testing.T) {
	store := must(pebble.Open(t.TempDir()))(t)
	defer store.Close()
	g := join(t, testnet.Loopback(t, 1).Node(0), 1, groups.WithStorage(store))
	must(g.Execute(t.Context(), tooLarge[:groups.MaxCallBytes-4]))(t)
	check(t, g.Close())
	var backup bytes.Buffer
	must(groups.BackupStore(t.Context(), store, g.ID(), &backup))(t)
	must(groups.CheckBackup(&backup))(t)
}
