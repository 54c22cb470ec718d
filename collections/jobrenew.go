package collections

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/node"
)

// renewer is implemented by every instantiation of [Job].
type renewer interface {
	renew(ctx context.Context, lease time.Duration) (superseded bool, err error)
}

func init() {
	node.RenewJob = func(ctx context.Context, job any, lease time.Duration) (bool, error) {
		return job.(renewer).renew(ctx, lease)
	}
}

// renew implements [node.RenewJob].
func (j *job) renew(ctx context.Context, lease time.Duration) (superseded bool, err error) {
	if !j.coll.(*collection).instance.managed.Load() { // members may run an earlier release
		return false, j.Extend(ctx, lease)
	}
	err = j.extend(ctx, lease, replica.RenewOp)
	return errors.Is(err, errSuperseded), err
}
