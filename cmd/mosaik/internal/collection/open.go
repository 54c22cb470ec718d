package collection

import (
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// pollInterval is the time between checks of a condition that has no notification.
const pollInterval = 20 * time.Millisecond

// handle is a client of a collection of any kind that has come online.
type handle struct {
	*jsoncollection.Conn
	net    *mosaik.Network
	name   string             // normalized
	status collections.Status // as of the start of the subcommand
}

// withHandle starts a node, opens a client of the collection, waits until it is online, and calls do. If writes is set
// and the collection has no types, it declares them first.
func (k *Kind) withHandle(ctx context.Context, c Config, writes bool, do func(h handle) error) error {
	return k.withOnline(ctx, c, func(h handle) error {
		if err := k.ensureTypes(ctx, c, &h, writes); err != nil {
			return err
		}
		if c.JSONValues && jsoncollection.TypeDescription(h.status.Values[0]) == "string" {
			return fmt.Errorf("the values of the %s %q are strings, which --json-values cannot change; use a new %[1]s", k.Name, h.name)
		}
		return do(h)
	})
}

// withOnline is like withHandle, but neither waits for the collection's types nor declares them.
func (k *Kind) withOnline(ctx context.Context, c Config, do func(handle) error) error {
	c.Name = input.Text(c.Name)
	net, err := mosaik.New(ctx, c.Network, c.Options...)
	if err != nil {
		return err
	}
	defer net.Close()
	conn, err := k.Connect(net, c.Name, c.Access...)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := k.await(ctx, net, c, conn); err != nil {
		return err
	}
	status, err := conn.Status(ctx)
	if err != nil {
		return err
	}
	return do(handle{conn, net, c.Name, status})
}

// ensureTypes waits until the collection has types, and updates the status of h. A Go program declares its types as
// soon as it is online. If only storage nodes have the collection, no program will do so, and a read sees an empty
// collection. If no program declares types, a write declares strings or JSON values.
func (k *Kind) ensureTypes(ctx context.Context, c Config, h *handle, writes bool) (err error) {
	if h.status.Values != nil {
		return nil
	}
	wait := c.Wait
	if surveyOf(h.net, k.Name, h.name).others == 0 {
		wait = 0
	}
	for deadline := time.Now().Add(wait); h.status.Values == nil && time.Now().Before(deadline); {
		if !backoff.Sleep(ctx, pollInterval) {
			return context.Cause(ctx)
		}
		if h.status, err = h.Status(ctx); err != nil {
			return err
		}
	}
	switch {
	case h.status.Values != nil || wait == 0 && !writes:
		return nil
	case !writes:
		return fmt.Errorf("the %s %q exists, but no program has declared its types yet", k.Name, h.name)
	}
	var needsJSON bool
	if c.checkFirstWrite != nil {
		if needsJSON, err = c.checkFirstWrite(); err != nil {
			return err
		}
	}
	declare := jsoncollection.TypedClient(k.Name, clientopt.Strings)
	if needsJSON || c.JSONValues {
		declare = jsoncollection.TypedClient(k.Name, clientopt.JSON)
	}
	if c.hasFieldNames != nil && c.hasFieldNames() {
		ctx = clientopt.WithDescribedJSON(ctx)
	}
	if err = h.DeclareTypes(ctx, declare); err == nil {
		h.status, err = h.Status(ctx)
	}
	if err != nil {
		return fmt.Errorf("the %s %q has no types yet, and declaring them failed: %w", k.Name, h.name, err)
	}
	return nil
}
