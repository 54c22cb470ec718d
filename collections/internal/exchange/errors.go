package exchange

import (
	"context"
	"errors"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// wireErrors lists the errors that errors.Is still finds after a member has sent an error. The positions are part of the
// protocol, so add new errors at the end.
var wireErrors = []error{
	groups.ErrNotApplied, groups.ErrOutcomeUnknown, groups.ErrOffline, groups.ErrOverloaded, groups.ErrTooLarge, groups.ErrUnsupportedByMember,
	groups.ErrReplaced, fault.ErrTypeMismatch, fault.ErrQuotaExceeded, fault.ErrQueueFull, fault.ErrKeyReused, fault.ErrResultDropped, fault.ErrLost,
	errReserved, codec.ErrValue, groups.ErrPartDamaged, fault.ErrBatchRejected, fault.ErrSequenceForgotten, fault.ErrSequenceMissing, fault.ErrTooManySources,
	fault.ErrBatchOverlap, fault.ErrOffsetReused,
	groups.ErrDiskFull,
	fault.ErrLogFull,
	fault.ErrAlreadyFinished,
	groups.ErrMemoryFull,
	fault.ErrGracePeriod,
	fault.ErrListingAborted,
	groupformat.ErrRefusedMember,
}

// errReserved fills a position of wireErrors that must not be reused.
var errReserved = errors.New("reserved")

// ErrUnsupported is the error of a member for a request that it cannot decode. Its text is part of the protocol.
var ErrUnsupported = errors.New("the member does not support the request")

// IsUnsupported reports whether a member has responded with [ErrUnsupported]. It compares the text, because the members that lack
// a request also lack a position for the error in wireErrors.
func IsUnsupported(err error) bool {
	e, ok := errors.AsType[*MemberError](err)
	return ok && strings.Contains(e.text, ErrUnsupported.Error())
}

// MemberError is an error that a member has returned.
type MemberError struct {
	text string
	// matches has the bit 1<<i set if the error matches wireErrors[i].
	matches uint64
}

// maxMemberError limits the text of a MemberError, in bytes.
const maxMemberError = 16 << 10

// MemberErrorOf converts an error of a member's handle. If the member has failed the call because of its own state, such
// as a closed handle, the result is an ErrOffline or an ErrOutcomeUnknown, so that the client tries another member.
func MemberErrorOf(err error) *MemberError {
	e := &MemberError{text: err.Error()}
	if len(e.text) > maxMemberError {
		e.text = strings.ToValidUTF8(e.text[:maxMemberError], "")
	}
	stopped := sentinel.IsExactly(err, groups.ErrClosed) || errors.Is(err, groups.ErrStuck) || errors.Is(err, context.Canceled)
	if stopped && !errors.Is(err, groups.ErrOutcomeUnknown) {
		err = groups.ErrOffline
	}
	for i, target := range wireErrors {
		if errors.Is(err, target) {
			e.matches |= 1 << i
		}
	}
	return e
}

func (e *MemberError) Error() string { return e.text }

func (e *MemberError) Is(target error) bool {
	for i, err := range wireErrors {
		if e.matches&(1<<i) != 0 && errors.Is(err, target) {
			return true
		}
	}
	return false
}

// Fields implements [wirefmt.Message].
func (e *MemberError) Fields(c *wirefmt.Coder) {
	c.Text(&e.text, maxMemberError)
	wirefmt.Uint(c, &e.matches)
}
