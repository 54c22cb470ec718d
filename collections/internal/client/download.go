package client

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// renewClaims renews the leases of the jobs that commands claim, until stop is called. The tokens arrive only with the jobs'
// values, so it looks them up by the identities of the commands.
func (cl *Client) renewClaims(ctx context.Context, commands []replica.Command) (stop func()) {
	first, lease := len(commands), engine.MaxLease
	for first > 0 && exchange.IsClaim(&commands[first-1]) && commands[first-1].Identity != nil { // claims come last
		first--
		lease = min(lease, time.Duration(commands[first].Do[0].TTL))
	}
	claims := commands[first:]
	if len(claims) == 0 {
		return func() {}
	}
	return cl.RenewDuringDownload(ctx, lease, len(claims), func(ctx context.Context, i int) (replica.Op, bool) {
		x := &exchange.FindClaim{Identity: *claims[i].Identity}
		err := cl.Perform(ctx, x, exchange.CallStale)
		return replica.ExtendOp(x.Claim, time.Duration(claims[i].Do[0].TTL)), err == nil && x.Claim.Token != 0
	})
}
