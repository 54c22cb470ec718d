package link

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// Code is the reason why a link or a connection was closed. The numbers are part of the wire protocol: 0 to 999 are
// general codes, 10000 to 19999 belong to streams, 20000 to 29999 to functions, and 30000 to 39999 to groups.
type Code uint32

// General codes.
const (
	CodeDifferentNetwork    Code = 101 // the two sides belong to different networks
	CodeCancelled           Code = 102 // the local operation was canceled
	CodeUnexpectedClose     Code = 103 // the stream closed or failed without a code
	CodeIncompatibleVersion Code = 104 // the two sides have no protocol version in common
	CodeSuccess             Code = 200 // the exchange ran to completion
	CodeShutdown            Code = 204 // the node is shutting down gracefully
	CodeUnneeded            Code = 205 // the connection was idle or a duplicate
	CodeProtocolViolation   Code = 400 // a message was malformed or unexpected
	CodeUnknownPeer         Code = 401 // the remote peer is not in the catalog yet
	CodeBadProof            Code = 403 // the proof of the network secret was wrong or missing
	CodeUnknownProtocol     Code = 404 // this node does not handle the protocol of the stream
	CodeTimeout             Code = 408 // no frame arrived within the allowed time
	CodeSupplanted          Code = 409 // a newer incarnation of the same identity took over
	CodeDeparted            Code = 410 // the peer has left the network in this incarnation or a later one
	CodeProcessEnded        Code = 412 // the peer's process is known to have exited
	CodeFrameTooLarge       Code = 413 // a frame exceeded the limit of its protocol
	CodeOverloaded          Code = 429 // too many streams, requests or frames
	CodeBanned              Code = 430 // the peer is temporarily banned for misbehaving
)

// The codes of streams, functions and groups. Their packages document when each is used.
const (
	CodeStreamNotAllowed     Code = 10403
	CodeStreamNotFound       Code = 10404
	CodeStreamSchemaMismatch Code = 10409
	CodeStreamTooSlow        Code = 10413
	CodeStreamNoKeys         Code = 10422
	CodeStreamNoCapacity     Code = 10509

	CodeFunctionNotAllowed     Code = 20403
	CodeFunctionNotFound       Code = 20404
	CodeFunctionSchemaMismatch Code = 20409

	CodeGroupInvalidHandshake Code = 30400
	CodeGroupNotAllowed       Code = 30403
	CodeGroupNotFound         Code = 30404
	CodeGroupInvalidProof     Code = 30405
	CodeGroupTimeout          Code = 30408
	CodeGroupAlreadyBonded    Code = 30429
	CodeGroupSchemaMismatch   Code = 30409
	CodeGroupFailed           Code = 30410
)

var codeNames = map[Code]string{
	CodeDifferentNetwork:       "different network",
	CodeCancelled:              "cancelled",
	CodeUnexpectedClose:        "unexpected close",
	CodeIncompatibleVersion:    "incompatible version",
	CodeSuccess:                "success",
	CodeShutdown:               "shutdown",
	CodeUnneeded:               "no longer needed",
	CodeProtocolViolation:      "protocol violation",
	CodeUnknownPeer:            "unknown peer",
	CodeBadProof:               "bad network proof",
	CodeUnknownProtocol:        "unknown protocol",
	CodeTimeout:                "timeout",
	CodeSupplanted:             "supplanted by a newer incarnation",
	CodeDeparted:               "departed",
	CodeProcessEnded:           "process ended",
	CodeFrameTooLarge:          "frame too large",
	CodeOverloaded:             "overloaded",
	CodeBanned:                 "banned",
	CodeStreamNotAllowed:       "stream: not allowed",
	CodeStreamNotFound:         "stream: not found",
	CodeStreamSchemaMismatch:   "stream: schema mismatch",
	CodeStreamTooSlow:          "stream: too slow",
	CodeStreamNoKeys:           "stream: no keys",
	CodeStreamNoCapacity:       "stream: no capacity",
	CodeFunctionNotAllowed:     "function: not allowed",
	CodeFunctionNotFound:       "function: not served",
	CodeFunctionSchemaMismatch: "function: schema mismatch",
	CodeGroupInvalidHandshake:  "group: invalid handshake",
	CodeGroupNotAllowed:        "group: not allowed",
	CodeGroupNotFound:          "group: not found",
	CodeGroupInvalidProof:      "group: invalid proof",
	CodeGroupTimeout:           "group: timeout",
	CodeGroupAlreadyBonded:     "group: already bonded",
	CodeGroupSchemaMismatch:    "group: schema mismatch",
	CodeGroupFailed:            "group: failed",
}

// String returns the code's name, or its number when it has none.
func (c Code) String() string {
	if s, ok := codeNames[c]; ok {
		return s
	}
	return fmt.Sprintf("code %d", uint32(c))
}

// Label returns the code's name for use as a metric label or counter key. All unknown codes map to "other", because
// peers can send any number and the number of series must stay bounded.
func (c Code) Label() string {
	if s, ok := codeNames[c]; ok {
		return s
	}
	return "other"
}

// Description returns the code's name for use in messages, without a prefix such as "stream: ".
func (c Code) Description() string {
	switch c {
	case CodeUnexpectedClose:
		return "connection lost"
	case CodeTimeout:
		return "connection lost: nothing was heard from the peer for too long"
	}
	_, text, found := strings.Cut(c.String(), ": ")
	if !found {
		return c.String()
	}
	return text
}

// Explain combines the code's description with an optional detail.
func (c Code) Explain(detail string) string {
	switch {
	case detail == "":
		return c.Description()
	case c == CodeSuccess, c == CodeUnexpectedClose, c == CodeTimeout, c == CodeGroupTimeout:
		return detail
	default:
		return c.Description() + ": " + detail
	}
}

// DisconnectReason describes why two peers are not connected. If the code is a rejection, the result names the side
// that rejected the other.
func (c Code) DisconnectReason(detail string, remote bool) string {
	text := c.Explain(detail)
	switch c {
	case CodeUnexpectedClose, CodeTimeout, CodeGroupTimeout, CodeSuccess, CodeShutdown, CodeUnneeded, CodeCancelled, CodeDeparted, CodeProcessEnded, CodeSupplanted:
		return text
	}
	if remote {
		return "rejected by the peer: " + text
	}
	return "rejected here: " + text
}

// CloseError is returned by every operation on a link or connection that was closed with a [Code].
type CloseError struct {
	Code   Code
	Remote bool   // the peer closed the link
	Detail string // additional information; may be empty
}

func (e *CloseError) Error() string {
	if e.Remote {
		return "closed by peer: " + e.Reason()
	}
	return "closed: " + e.Reason()
}

// Reason returns the code's name, with the detail if there is one.
func (e *CloseError) Reason() string {
	if e.Detail == "" {
		return e.Code.String()
	}
	return e.Code.String() + ": " + e.Detail
}

// Is makes errors.Is(err, &CloseError{Code: c}) match by code alone.
func (e *CloseError) Is(target error) bool {
	t, ok := target.(*CloseError)
	return ok && t.Code == e.Code
}

// Violation returns an error that describes a peer's protocol violation. It carries [CodeProtocolViolation].
func Violation(format string, args ...any) error {
	return fmt.Errorf("protocol violation: "+format+": %w", append(args, &CloseError{Code: CodeProtocolViolation})...)
}

// CodeOf returns the close code that err carries. It returns [CodeTimeout] for an exceeded deadline and
// [CodeUnexpectedClose] for any other error.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*CloseError](err); ok {
		return e.Code
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return CodeTimeout
	}
	return CodeUnexpectedClose
}
