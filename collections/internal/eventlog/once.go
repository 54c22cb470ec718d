package eventlog

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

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
	exchange.TimeField(c, &x.mark.Time)
}

func (x *claimedItem) identity() string {
	encode := base64.RawURLEncoding.EncodeToString
	return encode(wirefmt.Append(nil, x)) + "." + encode(wirefmt.Append(nil, &x.mark))
}

// decodeText decodes one part of an identity, and reports whether it is valid.
func decodeText(text string, m wirefmt.Message) bool {
	encoded, err := base64.RawURLEncoding.DecodeString(text)
	return err == nil && wirefmt.Decode(encoded, m) == nil
}

// WithIdentity returns a context whose write takes effect once for a step and for the result of claimedItem.identity.
func WithIdentity(ctx context.Context, step, identity string) context.Context {
	return context.WithValue(ctx, engine.WriteIDKey{}, engine.WriteIDFunc(func() (*engine.WriteID, error) {
		if err := engine.CheckStepName(step); err != nil {
			return nil, err
		}
		if identity == "" {
			return nil, fmt.Errorf("collections: %w: the item has no identity, because the log's member was unavailable", groups.ErrNotApplied)
		}
		item := new(claimedItem)
		stable, mark, _ := strings.Cut(identity, ".")
		if !decodeText(stable, item) || !decodeText(mark, &item.mark) {
			return nil, fault.Rejected(errors.New("the identity of the item is malformed"))
		}
		name := engine.SourceEscaper.Replace(item.log) + "/" + engine.SourceEscaper.Replace(item.group) + "/" + step
		if len(name) > replica.MaxSourceName-engine.MaxStepSuffix {
			return nil, fault.Rejected(errors.New("the name of the log is too long for a source"))
		}
		return &engine.WriteID{Mode: replica.BySource, Name: name, Sequence: item.offset, Item: &item.mark}, nil
	}))
}

// identifyItem identifies an item that was claimed in a history of a log.
func identifyItem(ctx context.Context, log *engine.Collection, claim replica.JobRef, history uint64, itemTime int64) (_ *claimedItem, err error) {
	group, offset := replica.SplitJobKey(claim.Key)
	x := &exchange.LogItemMark{Group: group, Choice: rand.NewPCG(claim.Token, offset).Uint64()}
	err = log.Backend.Perform(ctx, x, exchange.CallStale)
	switch {
	case err != nil:
		return nil, fault.AsNotApplied(err)
	case x.History != history:
		return nil, fault.NotApplied(fmt.Errorf("%w: the log has changed its history since the item was claimed", fault.ErrLost))
	}
	x.Mark.Time = itemTime
	return &claimedItem{log.Name, group, offset, x.Mark}, nil
}
