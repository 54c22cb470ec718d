package collections_test

import (
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// A log with these items has about 6 MiB. Read fetches ahead after the first MiB, which ends before the item longReadStart.
const (
	longReadItems = 200
	longReadPad   = 30_000
	longReadStart = 50
)

// afterItem calls do after the loop has processed the item at an offset.
func afterItem(items iter.Seq2[paymentItem, error], offset uint64, do func()) iter.Seq2[paymentItem, error] {
	return func(yield func(paymentItem, error) bool) {
		for item, err := range items {
			if !yield(item, err) {
				return
			}
			if item.Offset == offset {
				do()
			}
		}
	}
}

// A long read delivers each item of its range once, or reports it as trimmed.
func TestLongRead(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l, oldest, next := c.add(), collections.Oldest(), collections.Next()
		appendPayments(t, l, 1, longReadItems, longReadPad)
		checkRead(t, l, oldest, next, "1-200")
		checkRead(t, l, collections.AtOffset(7), collections.AtOffset(153), "7-152")

		got := describeItems(afterItem(l.Read(t.Context(), oldest, next), longReadStart, func() {
			checkNoError(t, l.Trim(t.Context(), collections.AtOffset(190)))
			time.Sleep(time.Second)
		}), -1)
		var last, lost int
		_, err := fmt.Sscanf(got, "1-%d, lost %d, 190-200", &last, &lost)
		if err != nil || last+lost != 189 {
			t.Errorf("the read beside a trim returned %q", got)
		}
	})
}

// A reader that is slower than the network does not wait for it, and can stop while the next batch is outstanding.
func TestReadFetchesAhead(t *testing.T) {
	withLogClient(t, func(t *testing.T, net *testnet.Sim, c *collections.LogClient[payment]) {
		appendPayments(t, c, 2, longReadItems, longReadPad)
		from, to := collections.AtOffset(2), collections.Next()
		var ready time.Time
		for item, err := range c.Read(t.Context(), from, to) {
			checkNoError(t, err)
			if waited := time.Since(ready); item.Offset > longReadStart && waited > 0 {
				t.Errorf("the reader waited %v for item %d", waited, item.Offset)
			}
			time.Sleep(time.Second)
			ready = time.Now()
		}

		for item := range c.Read(t.Context(), from, to) {
			if item.Offset == longReadStart {
				net.Isolate(3)
				ready = time.Now()
				break
			}
		}
		if waited := time.Since(ready); waited > 0 {
			t.Errorf("the end of the loop took %v", waited)
		}
	})
}
