package collections

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/sentinel"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Reasons why a client cannot use a collection. The error of a call that was not sent also matches [ErrNotApplied].
var (
	// ErrNoMember reports that no node of the network has the collection open, or that none of those nodes is reachable.
	// Such an error also matches groups.ErrOffline.
	ErrNoMember = routing.ErrNoMember

	// ErrAccessDenied reports that the client and the members do not accept each other's secret or tickets, or that the
	// members have opened the name with another secret or other validators.
	ErrAccessDenied = routing.ErrAccessDenied

	// ErrClientsUnsupported reports that no reachable member serves clients; see docs/upgrading.md.
	ErrClientsUnsupported = routing.ErrClientsUnsupported
)

// callError returns the error of a call that has failed with cause. maybeApplied reports whether a write may have taken
// effect.
func (cl *client) callError(cause error, maybeApplied bool) error {
	outcome := ErrNotApplied
	if maybeApplied {
		outcome = ErrOutcomeUnknown
	}
	return fmt.Errorf("collections: %s %q: %w: %w", cl.kind.name, cl.name, outcome, sentinel.Nested(cause, outcome))
}

// wireErrors lists the errors that errors.Is still finds after a member has sent an error. The positions are part of the
// protocol, so add new errors at the end.
var wireErrors = []error{
	ErrNotApplied, ErrOutcomeUnknown, groups.ErrOffline, groups.ErrOverloaded, groups.ErrTooLarge, groups.ErrUnsupportedByMember,
	groups.ErrReplaced, ErrTypeMismatch, ErrQuotaExceeded, ErrQueueFull, ErrKeyReused, ErrResultDropped, ErrLost,
	errMemberUnreachable, codec.ErrValue, groups.ErrPartDamaged, errBatchRejected, ErrSequenceForgotten, ErrSequenceMissing, errTooManySources,
	ErrBatchOverlap, errOffsetReused,
	ErrDiskFull,
	ErrLogFull,
}

// memberError is an error that a member has returned.
type memberError struct {
	text string
	// matches has the bit 1<<i set if the error matches wireErrors[i].
	matches uint64
}

// maxMemberError limits the text of a memberError, in bytes.
const maxMemberError = 16 << 10

// memberErrorOf converts an error of a member's handle. If the member has failed the call because of its own state, such
// as a closed handle, the result is an ErrOffline or an ErrOutcomeUnknown, so that the client tries another member.
func memberErrorOf(err error) *memberError {
	e := &memberError{text: err.Error()}
	if len(e.text) > maxMemberError {
		e.text = strings.ToValidUTF8(e.text[:maxMemberError], "")
	}
	stopped := sentinel.IsExactly(err, ErrClosed) || errors.Is(err, groups.ErrStuck) || errors.Is(err, context.Canceled)
	if stopped && !errors.Is(err, ErrOutcomeUnknown) {
		err = groups.ErrOffline
	}
	for i, target := range wireErrors {
		if errors.Is(err, target) {
			e.matches |= 1 << i
		}
	}
	return e
}

func (e *memberError) Error() string { return e.text }

func (e *memberError) Is(target error) bool {
	for i, err := range wireErrors {
		if e.matches&(1<<i) != 0 && errors.Is(err, target) {
			return true
		}
	}
	return false
}

// Fields implements [wirefmt.Message].
func (e *memberError) Fields(c *wirefmt.Coder) {
	c.Text(&e.text, maxMemberError)
	wirefmt.Uint(c, &e.matches)
}
