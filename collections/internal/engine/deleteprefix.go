package engine

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

var errEmptyPrefix = errors.New("the prefix is empty; use Clear to remove all entries")

// DeletePrefix implements Handle.
func (c *Collection) DeletePrefix(ctx context.Context, prefix any) (Outcome, error) {
	if err := c.PrepareWrite(ctx); err != nil {
		return Outcome{}, err
	}
	if _, err := c.Types.EncodeBound(prefix); err != nil {
		return Outcome{}, Reject(c.Backend, err)
	}
	from, to, _ := c.Types.EncodeRange(coding.KeyRange{From: prefix, Prefix: true})
	if from == "" {
		return Outcome{}, Reject(c.Backend, errEmptyPrefix)
	}
	res, version, err := c.ApplyIdentified(ctx, c.Coder.Command(replica.Op{Act: replica.DeleteRange, Key: replica.Text(from), To: replica.Text(to)}))
	return CountOutcome(res.Count, version, res.Replayed), err
}
