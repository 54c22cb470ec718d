package chans

import (
	"context"
	"testing"
	"time"
)

func TestSignalsAreCoalesced(t *testing.T) {
	c := make(chan struct{}, 1)
	Signal(c)
	Signal(c)
	if first, second := Ready(c), Ready(c); !first || second {
		t.Errorf("Ready returned %v and then %v, want true and then false", first, second)
	}
}

func TestWaitReportsWhatEndedIt(t *testing.T) {
	c := make(chan struct{})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if Wait(canceled, c) || WaitFor(time.Millisecond, c) {
		t.Error("a wait for an open channel succeeded")
	}
	close(c)
	if !Wait(t.Context(), c) || !WaitFor(time.Minute, c) {
		t.Error("a wait for a closed channel failed")
	}
}
