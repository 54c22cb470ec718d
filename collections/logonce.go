package collections

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// ExactlyOnce returns a context with which a write takes effect once for this item, this worker group and this step, however
// often the item is delivered:
//
//	_, err := fees.Add(job.ExactlyOnce(ctx, "fee"), fill.Account, fill.Fee)
//
// The write may be to any collection, and may be a transaction or a batch of up to 1 MiB. A step has 1 to 256 bytes and covers one
// write to each collection, so a second write to the same collection needs another step. A repetition has no effect and sets
// Outcome.Duplicate; its Value may be zero. A conditional write uses up its step only if its condition holds, and a repetition then
// has OK set.
//
// Handlers may skip items and finish in any order, and a dead letter may be retried at any time. The collection has a [Source]
// named "log/group/step", and each write tells it which items the group has finished, so that it needs memory only for the others.
// A write for a finished item, as after a Seek or a restore of the log, is therefore either recognized or fails with [ErrSequenceForgotten].
func (j *LogJob[T]) ExactlyOnce(ctx context.Context, step string) context.Context {
	return withItem(ctx, step, j.job.identifier(j.item.Time.UnixNano()))
}

// ItemIdentity identifies the item of a [LeasedItem] for exactly-once writes. It is URL-safe text that any process can use. The
// text before its dot is the same for all deliveries of the item.
type ItemIdentity string

// ExactlyOnce is [LogJob.ExactlyOnce] for the item. If the identity is empty or malformed, the write fails with [ErrNotApplied].
func (i ItemIdentity) ExactlyOnce(ctx context.Context, step string) context.Context {
	return withItem(ctx, step, func(context.Context) (*claimedItem, error) {
		if i == "" {
			return nil, fmt.Errorf("collections: %w: the item has no identity, because the log's member was unavailable or runs an earlier release", ErrNotApplied)
		}
		item := new(claimedItem)
		stable, mark, _ := strings.Cut(string(i), ".")
		if !decodeText(stable, item) || !decodeText(mark, &item.mark) {
			return nil, rejected(errors.New("the identity of the item is malformed"))
		}
		return item, nil
	})
}

// claimedItem is an item as its worker group has delivered it.
type claimedItem struct {
	log, group string
	offset     uint64
	mark       replica.ItemMark
}

// Fields implements [wirefmt.Message]. It covers what all deliveries of the item share.
func (x *claimedItem) Fields(c *wirefmt.Coder) {
	c.Text(&x.log, replica.MaxSourceName)
	c.Text(&x.group, replica.MaxNameSize)
	wirefmt.Uint(c, &x.offset)
	timeField(c, &x.mark.Time)
}

func (x *claimedItem) identity() ItemIdentity {
	encode := base64.RawURLEncoding.EncodeToString
	return ItemIdentity(encode(wirefmt.Append(nil, x)) + "." + encode(wirefmt.Append(nil, &x.mark)))
}

// decodeText decodes one part of an identity, and reports whether it is valid.
func decodeText(text string, m wirefmt.Message) bool {
	encoded, err := base64.RawURLEncoding.DecodeString(text)
	return err == nil && wirefmt.Decode(encoded, m) == nil
}

// identifiesItem reports whether ctx is the result of ExactlyOnce or WithBatch.
func identifiesItem(ctx context.Context) bool {
	_, ok := ctx.Value(writeIDKey{}).(writeIDFunc)
	return ok
}

// sourceEscaper keeps the parts of a source's name apart.
var sourceEscaper = strings.NewReplacer("%", "%25", "/", "%2F")

// withItem returns a context whose write calls identify to learn its identity.
func withItem(ctx context.Context, step string, identify func(context.Context) (*claimedItem, error)) context.Context {
	return context.WithValue(ctx, writeIDKey{}, writeIDFunc(func(ctx context.Context) (*writeID, error) {
		if step == "" || len(step) > replica.MaxNameSize {
			return nil, rejected(fmt.Errorf("a step must have 1 to %d bytes, not %d", replica.MaxNameSize, len(step)))
		}
		item, err := identify(ctx)
		if err != nil {
			return nil, err
		}
		name := sourceEscaper.Replace(item.log) + "/" + sourceEscaper.Replace(item.group) + "/" + step
		if len(name) > replica.MaxSourceName-maxStepSuffix {
			return nil, rejected(errors.New("the name of the log is too long for a source"))
		}
		return &writeID{mode: replica.BySource, name: name, sequence: item.offset, item: &item.mark}, nil
	}))
}

// identifier returns a function that identifies the item of a log's job. itemTime is in Unix nanoseconds. It is not
// inlined, because generic code must not see a *claimer; see core.
//
//go:noinline
func (j *job) identifier(itemTime int64) func(context.Context) (*claimedItem, error) {
	return func(ctx context.Context) (*claimedItem, error) {
		return identifyItem(ctx, claimerOf(j).coll, j.ref(), j.history, itemTime)
	}
}

// identifyItem identifies an item that was claimed in a history of a log.
func identifyItem(ctx context.Context, log *collection, claim replica.JobRef, history uint64, itemTime int64) (_ *claimedItem, err error) {
	group, offset := replica.SplitJobKey(claim.Key)
	x := &logItemMark{group: group, choice: rand.NewPCG(claim.Token, offset).Uint64()}
	err = log.backend.perform(ctx, x, callStale)
	switch {
	case err != nil:
		return nil, asNotApplied(err)
	case x.history != history:
		return nil, notApplied(fmt.Errorf("%w: the log has changed its history since the item was claimed", ErrLost))
	}
	x.mark.Time = itemTime
	return &claimedItem{log.name, group, offset, x.mark}, nil
}

// logItemMark reads the fields of a replica.ItemMark that do not depend on the item. A member that is behind only knows of fewer
// finished items.
type logItemMark struct {
	group  string
	choice uint64 // see replica.Workers.Finished

	history uint64 // see replica.History.Number
	mark    replica.ItemMark
}

func (*logItemMark) method() method { return methodLogItemMark }

func (x *logItemMark) request(c *wirefmt.Coder) {
	c.Text(&x.group, replica.MaxNameSize)
	c.Fixed64(&x.choice)
}

func (x *logItemMark) response(c *wirefmt.Coder) {
	c.Fixed64(&x.history)
	x.mark.Fields(c)
}

func (x *logItemMark) serve(ctx context.Context, m *member, _ func() error) error {
	_, err := m.viewLog(ctx, groups.Weak, func(sm *stateMachine) {
		x.history = sm.data.History().Number()
		x.mark = replica.ItemMark{History: x.history ^ uint64(sm.data.Created())} // distinct even if two bootstraps share a name
		if w := sm.data.Log().Workers(x.group); w != nil {
			x.mark.Finished = w.Finished(x.choice)
		}
	})
	return err
}
