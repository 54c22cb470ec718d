package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/groupaccess"
)

// adminHandle hides the name of the embedded field.
type adminHandle = collectionadmin.Handle

// GroupID implements collectionadmin.GroupID.
func (*options) GroupID(kindName, name string, opts []Option) (id.ID, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return id.ID{}, err
	}
	access, err := groupaccess.Of(o.key, kind{name: kindName}.signature(), o.groups)
	return access.Group, err
}

// GroupTime implements collectionadmin.Replica.
func (c *member) GroupTime() time.Time { return c.group.Time() }

// Leave implements collectionadmin.Replica.
func (c *member) Leave(ctx context.Context) error { return c.group.Leave(ctx) }

// Configure implements collectionadmin.Replica.
func (c *member) Configure(ctx context.Context, s collectionadmin.Settings) error {
	ops := []replica.Op{replica.ConfigureOp(s.Reset)}
	if s.Quota != nil {
		ops = append(ops, replica.SetQuotaOp(*s.Quota))
	}
	if s.Bound != nil {
		ops = append(ops, replica.SetCapacityOp(uint64(*s.Bound)))
	}
	if s.KeepBytes != nil {
		ops = append(ops, replica.SetRetentionOp(*s.KeepBytes, -1, true))
	}
	if s.KeepFor != nil {
		ops = append(ops, replica.SetRetentionOp(-1, *s.KeepFor, true))
	}
	if p, ok := s.Policy.(JobPolicy); ok {
		resolved, err := p.resolve()
		if err != nil {
			return notApplied(err)
		}
		ops = append(ops, replica.SetPolicyOp(resolved))
	}
	cmd := replica.Command{Do: ops, V3: true, V4: c.kind.prioritized}
	cmd.Identity = &replica.Identity{Mode: replica.BySource, ID: replica.ConfigurationSource, Sequence: s.Revision}
	if err := c.checkSupported(ctx, &cmd); err != nil {
		return err
	}
	res, err := c.group.Execute(ctx, cmd)
	if err != nil {
		return err
	}
	return deduplicationError(&res.Value.Result)
}
