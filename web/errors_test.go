package web

import (
	"errors"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/streams"
)

// Errors that match each other with errors.Is can still have different codes.
func TestCodesOfSentinelErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err    error
		code   string
		effect effect
	}{
		{mosaik.ErrClosed, "unavailable", effectNone},
		{groups.ErrClosed, "unavailable", effectNone},
		{streams.ErrClosed, "unavailable", effectNone},
		{functions.ErrClosed, "unavailable", effectNone},
		{discovery.ErrClosed, "unknown", effectNone},
		{groups.ErrNotApplied, "unavailable", effectNone},
		{functions.ErrNotBegun, "unavailable", effectNone},
		{groups.ErrOverloaded, "resource_exhausted", effectNone},
		{groups.ErrDiskFull, "resource_exhausted", effectNone},
		{functions.ErrOutcomeUnknown, "unknown", effectUnknown},
		{errors.Join(groups.ErrOutcomeUnknown, groups.ErrClosed), "unavailable", effectUnknown},
		{errors.Join(groups.ErrOutcomeUnknown, logstore.ErrClosed), "unknown", effectUnknown},
	} {
		if p := toProblem(c.err); p.Code != c.code || p.Effect != c.effect {
			t.Errorf("%q: got code %s and effect %s, want %s and %s", c.err, p.Code, p.Effect, c.code, c.effect)
		}
	}
}
