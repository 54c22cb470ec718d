package engine

import "testing"

// After a cancellation, flushItem fails if and only if the item was not sent.
func TestFlushItemAfterCancellation(t *testing.T) {
	for _, state := range []int32{remainderWritten, remainderDropped} {
		for range 50 { // select chooses at random
			c := &Call{unsentItem: &remainder{done: make(chan struct{})}}
			c.initContext(0)
			c.cancel()
			c.unsentItem.state.Store(state)
			close(c.unsentItem.done)
			err := c.flushItem()
			if (err != nil) != (state == remainderDropped) {
				t.Fatalf("state %d: got the error %v", state, err)
			}
		}
	}
}
