package engine

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// ReadyKey is the context key of collections.WithReady.
type ReadyKey struct{}

// changeReady is the Event.Kind of collections.Ready. It is never stored or sent to another node.
const changeReady = replica.ChangeRemoved + 1

// WantsReady reports whether ctx is from collections.WithReady.
func WantsReady(ctx context.Context) bool { return ctx.Value(ReadyKey{}) != nil }

// AddReady adds the Ready events to a watch. The watch must pass its events to deliver, and call caughtUp whenever it has delivered
// all changes up to a position.
func (c *Coder) AddReady(yield func(*Event) bool) (deliver func(*Event) bool, caughtUp func(groups.Index) bool) {
	ready := false
	deliver = func(e *Event) bool {
		ready = ready && e.Kind != exchange.ChangeReset
		return yield(e)
	}
	caughtUp = func(position groups.Index) bool {
		if ready {
			return true
		}
		ready = true
		none, version := c.NewRow("", "", "", ""), groups.Index(replica.VersionOf(uint64(position)))
		return yield(&Event{Kind: changeReady, Version: version, Resume: position, New: none, Old: none})
	}
	return deliver, caughtUp
}

// WarnWatchEnded logs the error that has ended a watch, because its loop cannot return one.
func (i *Local) WarnWatchEnded(err error) {
	i.NewLogger().Warn("a watch has ended, because this program cannot use the collection", "err", err)
}
