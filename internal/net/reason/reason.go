// Package reason pairs the message of a status reason or note with its [status.Code]. The component that detects a
// condition creates the pair, so that no other component has to interpret the message.
//
// Its tests are in the packages that import it.
package reason

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/status"
)

// Reason is a message with its code. The zero value means that there is nothing to report.
type Reason struct {
	Code status.Code
	Text string
}

// New returns a reason, or the zero value if text is empty.
func New(code status.Code, text string) Reason {
	if text == "" {
		return Reason{}
	}
	return Reason{code, text}
}

// Newf returns a reason with a formatted message.
func Newf(code status.Code, format string, args ...any) Reason {
	return New(code, fmt.Sprintf(format, args...))
}

// IsZero reports whether there is nothing to report.
func (r Reason) IsZero() bool { return r.Text == "" }

// List is a sequence of reasons.
type List []Reason

// Add appends a reason unless text is empty.
func (l *List) Add(code status.Code, text string) {
	if text != "" {
		*l = append(*l, Reason{code, text})
	}
}

// Addf appends a reason with a formatted message.
func (l *List) Addf(code status.Code, format string, args ...any) {
	l.Add(code, fmt.Sprintf(format, args...))
}

// Texts returns the messages. The result is never nil.
func (l List) Texts() []string {
	texts := make([]string, len(l))
	for i, r := range l {
		texts[i] = r.Text
	}
	return texts
}

// Codes returns the codes in the order of [List.Texts], or nil if the list is empty.
func (l List) Codes() (codes []status.Code) {
	for _, r := range l {
		codes = append(codes, r.Code)
	}
	return codes
}

// String returns the messages, separated by semicolons.
func (l List) String() string { return strings.Join(l.Texts(), "; ") }

// AddGroupNote appends a note and its code to the status of a group.
func AddGroupNote(g *status.Group, code status.Code, text string) {
	g.Notes, g.NoteCodes = append(slices.Clip(g.Notes), text), append(slices.Clip(g.NoteCodes), code)
}

// AddNote appends a note and its code to the status of a node.
func AddNote(n *status.Node, code status.Code, text string) {
	n.Notes, n.NoteCodes = append(n.Notes, text), append(n.NoteCodes, code)
}

// codedError attaches a code to an error without changing its message.
type codedError struct {
	error
	code status.Code
}

func (e *codedError) Unwrap() error { return e.error }

// NewError returns an error with a code, for errors that are reported in the status.
func NewError(code status.Code, text string) error { return &codedError{errors.New(text), code} }

// CodeOf returns the code of the first error in err's chain that [NewError] created, or fallback if there is none.
func CodeOf(err error, fallback status.Code) status.Code {
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	return fallback
}

// FromLink returns the status code for the code with which a peer was rejected or a link was closed.
func FromLink(code link.Code) status.Code {
	switch code {
	case link.CodeBadProof:
		return status.CodeSecretMismatch
	case link.CodeGroupInvalidProof:
		return status.CodeGroupSecretMismatch
	case link.CodeDifferentNetwork:
		return status.CodeNetworkMismatch
	case link.CodeIncompatibleVersion, link.CodeGroupInvalidHandshake:
		return status.CodeVersionMismatch
	case link.CodeGroupSchemaMismatch, link.CodeStreamSchemaMismatch, link.CodeFunctionSchemaMismatch:
		return status.CodeSchemaMismatch
	case link.CodeGroupNotAllowed, link.CodeStreamNotAllowed, link.CodeFunctionNotAllowed:
		return status.CodeNotAllowed
	case link.CodeSupplanted:
		return status.CodeDuplicateKey
	case link.CodeStreamTooSlow:
		return status.CodeConsumerTooSlow
	case link.CodeStreamNoCapacity:
		return status.CodeConsumerLimit
	case link.CodeStreamNoKeys:
		return status.CodeNoKeys
	case 0, link.CodeSuccess, link.CodeUnexpectedClose, link.CodeTimeout, link.CodeGroupTimeout, link.CodeShutdown,
		link.CodeUnneeded, link.CodeCancelled, link.CodeDeparted, link.CodeProcessEnded:
		return status.CodeDisconnected
	default:
		return status.CodeRejected
	}
}
