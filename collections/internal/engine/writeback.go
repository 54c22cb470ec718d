package engine

import (
	"cmp"
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// A JSON handle can write the fields of other versions of the type if they equal the stored ones; see coding.Types.EncodeOver. This
// file reads the stored values for that comparison.

// ReadSeen sets r.Seen if the value of the request needs it.
func (c *Collection) ReadSeen(ctx context.Context, r *Request) (err error) {
	if r.Seen != nil || r.Value == nil || !r.Act.ReplacesValue() || !c.Types.HasForeignFields(r.Value) {
		return nil
	}
	key, err := c.Coder.EncodeKey(r.Key)
	if err != nil {
		return err
	}
	var row exchange.Reply
	switch x := (&exchange.ReadRow{Key: string(key)}); {
	case c.InTxn && r.Act == replica.Replace: // the indexes of a transaction can differ from those of the replica
	case c.InTxn:
		row, _, err = c.Backend.ReadRow(ctx, []replica.Check{{Key: key}})
	default:
		if r.Act == replica.Replace {
			x.Selector, x.Index = exchange.RowByIndex, r.Index
		}
		err = c.Backend.Perform(ctx, x, exchange.CallRead)
		row = x.Result()
	}
	r.Seen, r.isNew = c.Types.Seen(r.Value, row.Type, row.Value.Data), err == nil && row.Type == ""
	return Reject(c.Backend, err)
}

// EncodeExpected encodes the value that the row of a conditional write must have. If a foreign field of old differs from the stored one,
// it returns an encoding that no row has, and sets r.Seen so that the write can be sent and fails as a conflict.
func (c *Collection) EncodeExpected(ctx context.Context, r *Request, old any) (replica.Text, error) {
	expected, err := c.Coder.EncodeOver(old, old)
	if err != nil || !c.Types.HasForeignFields(old) {
		return expected, err
	}
	condition := Request{Act: replica.Put, Key: r.Key, Index: r.Index, Value: old}
	if r.Key == nil && c.Kind.Rows == replica.KindList {
		condition.Act = replica.Replace
	}
	if err := c.ReadSeen(ctx, &condition); err != nil {
		return "", err
	}
	if _, err := c.Types.EncodeOver(old, condition.Seen); err != nil {
		r.Seen = r.Value
		return expected + "\x00", nil // no encoding is a prefix of another
	}
	return expected, nil
}

// writeForeign handles a request that could not be encoded because of cause. A Put of a new entry writes its foreign fields with another
// declared type. Otherwise, if an earlier attempt was applied, and another program has changed a foreign field since, writeForeign returns
// the result of that attempt.
func (c *Collection) writeForeign(ctx context.Context, r Request, cause error) (*exchange.Reply, groups.Index, error) {
	creates := r.isNew && r.Act == replica.Put && !c.InTxn // a transaction has one type for all its writes
	if r.Value == nil || !creates && !HasWriteID(ctx) || !c.Types.HasForeignFields(r.Value) {
		return new(exchange.Reply), 0, cause
	}
	r.Seen = r.Value
	op, err1 := c.Coder.EncodeRequest(&r)
	id, err2 := c.WriteID(ctx)
	if cmp.Or(err1, err2) != nil {
		return new(exchange.Reply), 0, cause
	}
	// A repetition finds the entry and writes the handle's type, so the identity must always describe that form.
	identity := id.Identity(new(c.Coder.Command(op)), 0)
	if creates {
		if value, digest, ok := c.Types.EncodeWithAllFields(r.Value, new(c.Backend.Schema())); ok {
			op.Value = value
			cmd := replica.NewCommand(digest, op)
			cmd.Identity = identity
			return c.Apply(ctx, cmd)
		}
	}
	return c.RecordedOr(ctx, identity, cause)
}
