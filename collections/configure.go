package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/groupaccess"
)

func init() {
	collectionadmin.GroupID = groupIDOf
	collectionadmin.Configure = func(ctx context.Context, h any, s collectionadmin.Settings) error {
		return h.(interface{ untyped() core }).untyped().(*member).configure(ctx, s)
	}
	collectionadmin.Time = func(h any) time.Time {
		return h.(interface{ untyped() core }).untyped().(*member).group.Time()
	}
	collectionadmin.CheckPolicy = func(p any) error {
		_, err := p.(JobPolicy).resolve()
		return err
	}
}

func (h handle) untyped() core { return h.core }

func (l *Log[T]) untyped() core { return l.replica.core }

// groupIDOf implements collectionadmin.GroupID.
func groupIDOf(kindName, name string, opts any) (id.ID, error) {
	o, err := parseOptions(name, opts.([]Option))
	if err != nil {
		return id.ID{}, err
	}
	m := stateMachine{kind: kind{name: kindName}}
	access, err := groupaccess.Of(o.key, m.Signature(), o.groups)
	return access.Group, err
}

// configure implements collectionadmin.Configure.
func (c *member) configure(ctx context.Context, s collectionadmin.Settings) error {
	ops := []replica.Op{replica.ConfigureOp(s.Reset)}
	if s.Quota != nil {
		ops = append(ops, replica.SetQuotaOp(*s.Quota))
	}
	if s.Bound != nil {
		ops = append(ops, replica.SetCapacityOp(uint64(*s.Bound)))
	}
	if s.KeepBytes != nil {
		ops = append(ops, logRetention{bytes: *s.KeepBytes, hasBytes: true}.op(true))
	}
	if s.KeepFor != nil {
		ops = append(ops, logRetention{age: *s.KeepFor, hasAge: true}.op(true))
	}
	if p, ok := s.Policy.(JobPolicy); ok {
		resolved, err := p.resolve()
		if err != nil {
			return notApplied(err)
		}
		ops = append(ops, replica.SetPolicyOp(resolved))
	}
	cmd := replica.Command{Do: ops, V3: true, V4: c.kind.prioritized}
	cmd.Once = &replica.Once{Mode: replica.OnceSource, ID: replica.ConfigurationSource, Sequence: s.Revision}
	if err := c.checkSupported(ctx, &cmd); err != nil {
		return err
	}
	res, err := c.group.Execute(ctx, cmd)
	if err != nil {
		return err
	}
	return onceError(&res.Value.Result)
}
