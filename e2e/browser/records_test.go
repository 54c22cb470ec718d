package browser

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// records lists the collections of fillRecords as they appear in the page's URLs.
var records = []string{"map/odd", "map/numbers", "map/secret", "queue/mails", "vec/steps", "set/tags", "cell/text", "once/owner", "lock/nightly"}

type invoice struct {
	ID    uint64
	Paid  bool
	Lines []string
}

// fillRecords opens a collection of each kind and writes keys and values that are difficult to display.
func fillRecords(ctx context.Context, net *mosaik.Network) error {
	odd, err := collections.NewMap[string, string](net, "odd")
	if err != nil {
		return err
	}
	for k, v := range map[string]string{
		"": "the key is empty", "a/b?c=d#e": "slashes", `say "hi"`: "quotes", "  two  spaces ": "  and  here  ", "🦆 duck": "emoji 🎉",
		"lines": "one\ntwo\nthree", "empty": "", strings.Repeat("long-", 60): "long key", "long value": strings.Repeat("all work and no play ", 1000), "..": "dots", "null": "null", "number": "17",
	} {
		if _, err := odd.Put(ctx, k, v); err != nil {
			return err
		}
	}
	numbers, err := collections.NewMap[int64, invoice](net, "numbers")
	if err != nil {
		return err
	}
	for _, k := range []int64{1, -5, math.MaxInt64, math.MaxInt64 - 1} {
		if _, err := numbers.Put(ctx, k, invoice{ID: math.MaxUint64, Lines: []string{"rent"}}); err != nil {
			return err
		}
	}
	secret, err := collections.NewMap[string, string](net, "secret", collections.WithSecret("rosebud"))
	if err != nil {
		return err
	}
	if _, err := secret.Put(ctx, "a", "b"); err != nil {
		return err
	}
	if err := fillQueue(ctx, net); err != nil {
		return err
	}
	steps, err := collections.NewVec[string](net, "steps")
	if err != nil {
		return err
	}
	if _, err := steps.Extend(ctx, "pack", "pay", "ship"); err != nil {
		return err
	}
	tags, err := collections.NewSet[string](net, "tags")
	if err != nil {
		return err
	}
	if _, err := tags.AddAll(ctx, "red", "green/blue", ""); err != nil {
		return err
	}
	text, err := collections.NewCell[string](net, "text")
	if err != nil {
		return err
	}
	if _, err := text.Store(ctx, "first line\nsecond line"); err != nil {
		return err
	}
	owner, err := collections.NewOnce[string](net, "owner")
	if err != nil {
		return err
	}
	if _, err := owner.Store(ctx, "desk1"); err != nil {
		return err
	}
	nightly, err := collections.NewLock(net, "nightly")
	if err != nil {
		return err
	}
	_, err = nightly.Acquire(ctx)
	return err
}

// fillQueue creates a queue with a job in each state.
func fillQueue(ctx context.Context, net *mosaik.Network) error {
	mails, err := collections.NewPriorityQueue[int, string, string](net, "mails")
	if err != nil {
		return err
	}
	if _, err := mails.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1}); err != nil {
		return err
	}
	for _, to := range []string{"to carl", "to dora"} {
		if _, err := mails.Push(ctx, 9, to, "hello"); err != nil {
			return err
		}
	}
	failed, err := mails.Take(ctx, time.Minute)
	if err != nil {
		return err
	}
	if err := failed.Return(ctx, 0); err != nil {
		return err
	}
	if _, err := mails.Take(ctx, time.Hour); err != nil {
		return err
	}
	if _, err := mails.PushAfter(ctx, time.Hour, 5, "to bob", "later"); err != nil {
		return err
	}
	_, err = mails.Push(ctx, 1, "to ann", "hello")
	return err
}
