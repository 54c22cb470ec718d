package engine

import (
	"context"
	"math/rand/v2"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// A swap is a command that writes one row on the condition that the row has a value, as for Update and CompareAndSwap. A large swap
// has no room for both values. The handle therefore compares the row itself, and writes on the condition that the whole collection
// is unchanged since that read. After a conflict, the members delay their other writes for the swap's turn.

// swapOverhead is an upper bound on the encoded size of a swap without its keys and values, in bytes. It allows for an identity and
// a trace context.
const swapOverhead = 4 << 10

// IsLargeSwap reports whether a command has no room for an operation and for a check that its row has the value old.
func IsLargeSwap(op *replica.Op, old string) bool {
	isWorthReplacing := len(old) > opOverhead // the check is larger than the condition on the collection
	return isWorthReplacing && op.Size()+len(op.Key)+len(old)+swapOverhead > groups.MaxCallBytes
}

// needsLargeSwap reports whether a command must be passed to executeLargeSwap.
func (c *Collection) needsLargeSwap(cmd *replica.Command) bool {
	isSwap := cmd.Since == 0 && len(cmd.If) == 1 && len(cmd.Do) == 1 && cmd.If[0].Key == cmd.Do[0].Key && cmd.If[0].Value != nil
	// A proxy cannot compare values, because it does not know the type of its client.
	return isSwap && IsLargeSwap(&cmd.Do[0], string(*cmd.If[0].Value)) && c.Types.Pin().Row.Value != ""
}

// executeLargeSwap is executeTracked for a large swap. The result has no conflict other than the failure of the check.
func (c *Collection) executeLargeSwap(ctx context.Context, cmd replica.Command) (res *exchange.Reply, version groups.Index, err error) {
	if cmd.Identity.IsCallerSlot() { // the slot records a conflict, so it allows only one attempt
		res, version, err = c.attemptLargeSwap(ctx, cmd)
		if err == nil && lostToOtherWrite(res) {
			err = fault.NotApplied(writeid.ErrSlotSpent)
		}
		return res, version, err
	}
	for rounds := 1; ; rounds++ {
		res, version, err = c.swapInTurn(ctx, cmd)
		if err != nil || !lostToOtherWrite(res) {
			return res, version, err
		}
		// The members delay their writes only once for each turn.
		cmd.Turn = 0
		c.Backend.Sleep(ctx, ConflictBackoff.Delay(rounds, rand.Float64())) // the next attempt reports a canceled context
	}
}

// lostToOtherWrite reports whether an attempt of a large swap has conflicted with a write that may concern another row.
func lostToOtherWrite(res *exchange.Reply) bool {
	return res.Problem == replica.VersionConflict || res.Problem == replica.MustWait
}

// swapInTurn attempts a large swap in the command's turn, or in a new turn if it has none. The result may be a conflict.
func (c *Collection) swapInTurn(ctx context.Context, cmd replica.Command) (res *exchange.Reply, version groups.Index, err error) {
	isCallersTurn := cmd.Turn != 0
	if !isCallersTurn {
		cmd.Turn = c.BeginTurn()
		defer c.Local.EndTurn(cmd.Turn)
	}
	defer func() {
		callerRetries := isCallersTurn && res.Problem == replica.CheckFailed
		if err != nil || (res.Problem != replica.None && !callerRetries) {
			c.AbandonTurn(QueuedTurn{Turn: cmd.Turn})
		}
	}()
	for conflicts := 0; conflicts < maxTurnConflicts; {
		res, version, err = c.attemptLargeSwap(ctx, cmd)
		if err != nil || !lostToOtherWrite(res) {
			break
		}
		if res.Problem != replica.MustWait {
			conflicts++
		} else if err := c.Backend.AwaitTurn(ctx, &replica.Command{Turn: cmd.Turn}); err != nil {
			return new(exchange.Reply), 0, fault.AsNotApplied(err)
		}
	}
	return res, version, err
}

// attemptLargeSwap reads the row of a large swap, and executes a command that has the swap's result unless the collection has changed.
func (c *Collection) attemptLargeSwap(ctx context.Context, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	check := cmd.If[0]
	x, err := c.readWithSince(ctx, check.Key)
	if err != nil {
		return new(exchange.Reply), 0, fault.AsNotApplied(err)
	}
	switch {
	case !c.hasValue(x, *check.Value):
		// The group still decides, because it records the failure for an identity, or has the result of an earlier call.
		cmd.If, cmd.Do, cmd.Turn = failingChecks(check.Key), nil, 0
	case c.mayDependOnAll(&cmd, x):
		cmd.If, cmd.Since, cmd.History, cmd.V3 = nil, x.Since, x.History, true
	}
	return executeTracked(ctx, c, cmd)
}

// readWithSince reads a row. The result's Since and History describe that state of the collection, or an earlier one.
func (c *Collection) readWithSince(ctx context.Context, key replica.Text) (*exchange.ReadRow, error) {
	first := exchange.ReadWithSince(key)
	err := c.Backend.Perform(ctx, first, exchange.CallRead)
	if err != nil || c.Kind.Rows != replica.KindQueue {
		return first, err
	}
	x := &exchange.ReadRow{Key: string(key)}
	err = c.Backend.Perform(ctx, x, exchange.CallRead)
	x.Since, x.History = first.Since, first.History
	return x, err
}

// hasValue reports whether a replica would find that a row has a value of the handle's type.
func (c *Collection) hasValue(x *exchange.ReadRow, expected replica.Text) bool {
	stored, own := x.Row.Value.Data, c.Types.Pin().Row.Value
	if !x.Found || x.Type == own {
		return x.Found && stored == string(expected)
	}
	converted, err := replica.ConvertValue(x.Type, stored, own)
	return err == nil && converted == string(expected)
}

// failingChecks returns checks that fail with the value of a row, because no row is both missing and present.
func failingChecks(key replica.Text) []replica.Check {
	return []replica.Check{{Key: key}, {Key: key, Value: new(replica.Text)}}
}
