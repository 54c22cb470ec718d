package traced

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/ephemeral"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/locks"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Lock adds spans to the calls of a lock and its leases.
func Lock(c *engine.Collection, h locks.Handle) locks.Handle {
	if c.Tracer == nil {
		return h
	}
	return &lock{h, c}
}

type lock struct {
	locks.Handle
	c *engine.Collection
}

func (h *lock) Acquire(ctx context.Context, key replica.Text, wait bool) (_ leasing.Lease, err error) {
	operation := "try acquire"
	if wait {
		operation = "acquire"
	}
	defer h.c.Spans().StartCall(&ctx, operation).End(&err)
	held, err := h.Handle.Acquire(ctx, key, wait)
	return wrapLease(h.c, held), err
}

func (h *lock) AcquireLease(ctx context.Context, key replica.Text, lease, wait time.Duration) (_ string, err error) {
	defer h.c.Spans().StartCall(&ctx, "acquire").End(&err)
	return h.Handle.AcquireLease(ctx, key, lease, wait)
}

func (h *lock) ExtendDetached(ctx context.Context, token string, lease time.Duration) (err error) {
	defer h.c.Spans().StartCall(&ctx, "extend").End(&err)
	return h.Handle.ExtendDetached(ctx, token, lease)
}

func (h *lock) ApplyToDetached(ctx context.Context, token string, act replica.Action, lease time.Duration) (err error) {
	defer h.c.Spans().StartCall(&ctx, "release").End(&err)
	return h.Handle.ApplyToDetached(ctx, token, act, lease)
}

// Ephemeral adds spans to the calls of a map's ephemeral entries and their leases.
func Ephemeral(c *engine.Collection, h ephemeral.Handle) ephemeral.Handle {
	if c.Tracer == nil {
		return h
	}
	return &entries{h, c}
}

type entries struct {
	ephemeral.Handle
	c *engine.Collection
}

func (h *entries) PutEphemeral(ctx context.Context, key, value any) (_ leasing.Lease, err error) {
	defer h.c.Spans().StartCall(&ctx, "put ephemeral").End(&err)
	held, err := h.Handle.PutEphemeral(ctx, key, value)
	return wrapLease(h.c, held), err
}

func (h *entries) UpdateEphemeral(ctx context.Context, held leasing.Lease, value any) (err error) {
	defer h.c.Spans().StartCall(&ctx, "update ephemeral").End(&err)
	if l, ok := held.(*heldLease); ok { // the inner handle accepts only its own type
		held = l.Lease
	}
	return h.Handle.UpdateEphemeral(ctx, held, value)
}

func (h *entries) PutLeased(ctx context.Context, key, value any, lease time.Duration) (_ string, err error) {
	defer h.c.Spans().StartCall(&ctx, "put ephemeral").End(&err)
	return h.Handle.PutLeased(ctx, key, value, lease)
}

func (h *entries) UpdateLeased(ctx context.Context, token string, value any) (err error) {
	defer h.c.Spans().StartCall(&ctx, "update ephemeral").End(&err)
	return h.Handle.UpdateLeased(ctx, token, value)
}

func (h *entries) ExtendLease(ctx context.Context, token string, lease time.Duration) (err error) {
	defer h.c.Spans().StartCall(&ctx, "extend").End(&err)
	return h.Handle.ExtendLease(ctx, token, lease)
}

func (h *entries) ReleaseLease(ctx context.Context, token string) (err error) {
	defer h.c.Spans().StartCall(&ctx, "release").End(&err)
	return h.Handle.ReleaseLease(ctx, token)
}

// wrapLease adds spans to the calls of a lease. It returns nil if held is nil, which means that the lease was not granted.
func wrapLease(c *engine.Collection, held leasing.Lease) leasing.Lease {
	if held == nil {
		return nil
	}
	return &heldLease{held, c}
}

type heldLease struct {
	leasing.Lease
	c *engine.Collection
}

func (h *heldLease) Release(ctx context.Context) (err error) {
	defer h.c.Spans().StartCall(&ctx, "release").End(&err)
	return h.Lease.Release(ctx)
}

func (h *heldLease) Detach(ctx context.Context, lease time.Duration) (_ string, err error) {
	defer h.c.Spans().StartCall(&ctx, "detach").End(&err)
	return h.Lease.Detach(ctx, lease)
}
