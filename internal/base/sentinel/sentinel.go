// Package sentinel creates sentinel errors that match each other across packages. Each public package has its own
// ErrClosed with its own message, and errors.Is treats all of them as the same condition. The same applies to the
// errors that report the outcome of a call.
//
// Its tests are in the packages that import it.
package sentinel

import "errors"

// Kind is a condition that several packages report.
type Kind uint8

const (
	// Closed means that a handle, a store or the network is closed.
	Closed Kind = iota + 1
	// NotApplied means that a call had no effect and is safe to retry.
	NotApplied
	// OutcomeUnknown means that a call may or may not have taken effect.
	OutcomeUnknown
)

// New returns an error with the given message. errors.Is matches it with every error of the same kind, but == does not.
func New(kind Kind, message string) error { return &sentinel{kind, message} }

type sentinel struct {
	kind    Kind
	message string
}

func (s *sentinel) Error() string { return s.message }

func (s *sentinel) Is(target error) bool {
	switch t := target.(type) {
	case *sentinel:
		return t.kind == s.kind
	case exact:
		return t.sentinel == s
	}
	return false
}

// exact is a target for errors.Is that matches a single sentinel.
type exact struct{ *sentinel }

// IsExactly is like errors.Is, except that other sentinels of the same kind do not match target. Use it where the
// origin of the error matters. For example, a group has failed if its store is closed, but not if the group itself is
// closed.
func IsExactly(err, target error) bool {
	if s, ok := target.(*sentinel); ok {
		target = exact{s}
	}
	return errors.Is(err, target)
}

// hasKind reports whether err is or wraps a sentinel of the given kind.
func hasKind(err error, kind Kind) bool { return errors.Is(err, &sentinel{kind: kind}) }

// Invalid marks the cause of a call that was not applied and would fail again, such as an invalid argument. The result has
// the message of err, and wraps it.
func Invalid(err error) error { return invalid{err} }

// IsInvalid reports whether err is or wraps a result of [Invalid].
func IsInvalid(err error) bool {
	_, ok := errors.AsType[invalid](err)
	return ok
}

type invalid struct{ error }

func (e invalid) Unwrap() error { return e.error }

// Nested prepares an error that comes from the application for being wrapped in the error of a call. Such an error, for
// example the result of a callback or the cause of a canceled context, may contain the outcome of another call. outcome
// is the outcome of the enclosing call, or nil if the call ran.
//
// If the enclosing call may have had an effect, the result does not match any error of kind [NotApplied], because the
// caller would conclude that a retry is safe. If the outcome of the enclosing call is known, a nested error of kind
// [OutcomeUnknown] matches only itself. In all other respects, the result behaves like err for errors.Is and errors.As.
// Nested returns err itself if it does not contradict outcome.
func Nested(err, outcome error) error {
	n := nested{
		err:            err,
		hideNotApplied: hasKind(err, NotApplied) && !hasKind(outcome, NotApplied),
		exactUnknown:   hasKind(err, OutcomeUnknown) && !hasKind(outcome, OutcomeUnknown),
	}
	if !n.hideNotApplied && !n.exactUnknown {
		return err
	}
	return &n
}

// nested has no Unwrap method, because errors.Is would use it to bypass the Is method.
type nested struct {
	err            error
	hideNotApplied bool
	exactUnknown   bool
}

func (n *nested) Error() string      { return n.err.Error() }
func (n *nested) As(target any) bool { return errors.As(n.err, target) }

func (n *nested) Is(target error) bool {
	switch {
	case n.exactUnknown && kindOf(target) == OutcomeUnknown:
		return IsExactly(n.err, target)
	case n.hideNotApplied && kindOf(target) == NotApplied:
		return false
	case n.hideNotApplied && kindOf(errors.Unwrap(target)) == NotApplied:
		return false // a more specific sentinel that implies the outcome, such as groups.ErrOffline
	}
	return errors.Is(n.err, target)
}

// kindOf returns the kind of err without unwrapping it, or zero if err is not a sentinel.
func kindOf(err error) Kind {
	switch e := err.(type) {
	case *sentinel:
		return e.kind
	case exact:
		return e.kind
	}
	return 0
}
