package traced

import (
	"context"
	"io"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/groups"
)

// Member adds spans to the calls of a replica, except for the calls of [Collection].
func Member(c *engine.Collection, h member.Handle) member.Handle {
	if c.Tracer == nil {
		return h
	}
	return &localReplica{h, c}
}

type localReplica struct {
	member.Handle
	c *engine.Collection
}

func (h *localReplica) Strong(ctx context.Context) (err error) {
	defer h.c.Spans().StartCall(&ctx, "strong").End(&err)
	return h.Handle.Strong(ctx)
}

func (h *localReplica) Transact(ctx context.Context, do member.TxnFunc) (_ groups.Index, err error) {
	defer h.c.Spans().StartCall(&ctx, "transaction").End(&err)
	return h.Handle.Transact(ctx, do)
}

func (h *localReplica) Admin() member.GroupAdmin { return &admin{h.Handle.Admin(), h.c} }

type admin struct {
	member.GroupAdmin
	c *engine.Collection
}

func (h *admin) Backup(ctx context.Context, w io.Writer) (_ groups.Index, err error) {
	defer h.c.Spans().StartCall(&ctx, "backup").End(&err)
	return h.GroupAdmin.Backup(ctx, w)
}

func (h *admin) RecoveryPlan(ctx context.Context) (_ groups.Plan, err error) {
	defer h.c.Spans().StartCall(&ctx, "plan recovery").End(&err)
	return h.GroupAdmin.RecoveryPlan(ctx)
}

func (h *admin) Recover(ctx context.Context, p groups.Plan) (err error) {
	defer h.c.Spans().StartCall(&ctx, "recover").End(&err)
	return h.GroupAdmin.Recover(ctx, p)
}

func (h *admin) Merge(ctx context.Context, history string, opts ...groups.MergeOption) (err error) {
	defer h.c.Spans().StartCall(&ctx, "merge").End(&err)
	return h.GroupAdmin.Merge(ctx, history, opts...)
}

func (h *admin) RemoveMember(ctx context.Context, peer mosaik.PeerID) (err error) {
	defer h.c.Spans().StartCall(&ctx, "remove member").End(&err)
	return h.GroupAdmin.RemoveMember(ctx, peer)
}
