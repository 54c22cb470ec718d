package remote

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// v0.15 has a flag between HasData and Time.
func TestStateOfPreviousRelease(t *testing.T) {
	var got State
	c := wirefmt.From([]byte("\x01\x01r\x01\x01\x07"))
	got.fields(&c)
	if want := (State{Online: true, Reason: "r", HasData: true, Time: 7}); c.End() != nil || got != want {
		t.Errorf("decoded %+v, %v", got, c.End())
	}
}
