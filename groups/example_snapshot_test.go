package groups_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"slices"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Guests is a state machine that supports snapshots. It records names in order of arrival.
type Guests struct {
	groups.Snapshots
	names []string
}

func NewGuests() *Guests {
	g := new(Guests)
	g.Snapshots = groups.SnapshotsOf(&g.names)
	return g
}

func (*Guests) Signature() id.ID { return id.Of("example guests v1") }

func (g *Guests) Apply(_ groups.ApplyContext, name string) []string {
	g.names = append(g.names, name)
	return nil
}

func (g *Guests) Query(struct{}) []string { return slices.Clone(g.names) }

// This example backs up a running group, and bootstraps another group from the backup.
func ExampleSnapshotsOf() {
	ctx := context.Background()
	net, err := mosaik.New(ctx, "hotel", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()

	tonight, err := groups.Join(net, groups.KeyFrom("tonight"), NewGuests, fastBootstrap)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := tonight.ExecuteMany(ctx, "Ada", "Grace"); err != nil {
		log.Fatal(err)
	}
	var backup bytes.Buffer // usually a file; see groups.BackupIn
	if _, err := tonight.Backup(ctx, &backup); err != nil {
		log.Fatal(err)
	}

	open := func(context.Context) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(backup.Bytes())), nil
	}
	tomorrow, err := groups.Join(net, groups.KeyFrom("tomorrow"), NewGuests, fastBootstrap, groups.StartFrom(groups.BackupFrom(open)))
	if err != nil {
		log.Fatal(err)
	}
	guests, err := tomorrow.Query(ctx, struct{}{}, groups.Strong)
	fmt.Println(guests.Value, err)
	// Output: [Ada Grace] <nil>
}
