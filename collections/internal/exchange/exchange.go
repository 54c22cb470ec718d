// Package exchange defines the protocol between a handle and the member that serves it. Each [Exchange] holds a request and its
// response. A client encodes it for a member on another node, and a replica on the same node serves it in place.
//
// Its tests are in package collections.
package exchange

import (
	"context"
	"encoding/json"
	"math"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Exchange is a request of a client together with its response. Package member serves it.
type Exchange interface {
	method() method
	// request and response encode or decode the fields of the request and of the response. response must overwrite all of
	// its fields, because it is called once per chunk.
	request(c *wirefmt.Coder)
	response(c *wirefmt.Coder)
}

// method identifies the type of an exchange.
type method uint8

// The methods. The numbers are part of the protocol, and 16 is reserved.
const (
	methodDescribe  method = 1
	methodRow       method = 2
	methodPage      method = 3
	methodWatch     method = 4
	methodExport    method = 5
	methodWrite     method = 6
	methodRecorded  method = 7
	methodAwaitTurn method = 8
	methodAwaitJobs method = 9
	methodClaim     method = 10
	methodCounter   method = 11
	methodSources   method = 12

	methodJobStatus     method = 13
	methodCompletedJobs method = 14
	methodPolicy        method = 15
	methodStepMark      method = 17
	methodFindClaim     method = 18
	methodPages         method = 19

	methodSchedules method = 20
	methodAwaitPush method = 21
	methodKeys      method = 22

	MethodLogLocate       method = 32
	methodLogRead         method = 33
	methodLogInspect      method = 34
	methodCursorWait      method = 35
	methodLogAwaitJobs    method = 36
	methodLogFetch        method = 37
	methodLogItemMark     method = 38
	methodLogTrimPoint    method = 39
	methodLogReads        method = 40
	methodLogFetchByClaim method = 41
	methodLogPlanMove     method = 42
)

// Methods returns an empty exchange for each method.
var Methods = map[method]func() Exchange{
	methodDescribe:  func() Exchange { return new(Describe) },
	methodRow:       func() Exchange { return new(ReadRow) },
	methodPage:      func() Exchange { return new(ReadPage) },
	methodWatch:     func() Exchange { return new(Watch) },
	methodExport:    func() Exchange { return new(Export) },
	methodWrite:     func() Exchange { return new(Write) },
	methodRecorded:  func() Exchange { return new(ReadRecorded) },
	methodAwaitTurn: func() Exchange { return new(AwaitTurn) },
	methodAwaitJobs: func() Exchange { return new(AwaitJobs) },
	methodClaim:     func() Exchange { return new(ReadClaim) },
	methodCounter:   func() Exchange { return new(ReadCounter) },
	methodSources:   func() Exchange { return new(ReadSources) },

	methodJobStatus:     func() Exchange { return new(ReadJobStatus) },
	methodCompletedJobs: func() Exchange { return new(ReadCompleted) },
	methodPolicy:        func() Exchange { return new(ReadPolicy) },
	methodStepMark:      func() Exchange { return new(ReadStepMark) },
	methodFindClaim:     func() Exchange { return new(FindClaim) },
	methodPages:         func() Exchange { return &ReadPages{new(ReadPage)} },

	methodSchedules: func() Exchange { return new(ReadSchedules) },
	methodAwaitPush: func() Exchange { return new(AwaitPush) },
	methodKeys:      func() Exchange { return new(ReadKeys) },

	MethodLogLocate:       func() Exchange { return new(LogLocate) },
	methodLogRead:         func() Exchange { return &LogRead{new(logread.Batch)} },
	methodLogInspect:      func() Exchange { return new(LogInspect) },
	methodCursorWait:      func() Exchange { return new(CursorWait) },
	methodLogAwaitJobs:    func() Exchange { return new(LogAwaitJobs) },
	methodLogFetch:        func() Exchange { return new(LogFetch) },
	methodLogItemMark:     func() Exchange { return new(LogItemMark) },
	methodLogTrimPoint:    func() Exchange { return new(LogTrimPoint) },
	methodLogReads:        func() Exchange { return &LogReads{LogRead{new(logread.Batch)}} },
	methodLogFetchByClaim: func() Exchange { return new(LogFetchByClaim) },
	methodLogPlanMove:     func() Exchange { return new(LogPlanMove) },
}

// maxWireText limits the strings in exchanges, in bytes.
const maxWireText = 2 * sizelimit.Max

// RequestMessage is an encoded request.
type RequestMessage struct {
	X Exchange
	// Digest identifies the client's types.
	Digest uint64
	Parent *tracing.Parent // nil if the call has no trace context
}

// Fields implements [wirefmt.Message].
func (m *RequestMessage) Fields(c *wirefmt.Coder) {
	var number method
	if c.Writes() {
		number = m.X.method()
	}
	wirefmt.Byte(c, &number)
	if !c.Writes() {
		create := Methods[number]
		if create == nil {
			c.Fail("unknown method %d", number)
			return
		}
		m.X = create()
	}
	c.Fixed64(&m.Digest)
	if optionalField(c, &m.Parent) {
		m.Parent.FieldsWithBaggage(c)
	}
	m.X.request(c)
}

// ResponseMessage is an encoded chunk or response.
type ResponseMessage struct {
	X   Exchange
	Err *MemberError
}

// Fields implements [wirefmt.Message].
func (m *ResponseMessage) Fields(c *wirefmt.Coder) {
	if optionalField(c, &m.Err) {
		m.Err.Fields(c)
	} else {
		m.X.response(c)
	}
}

// IsBulk implements remote.Bulk.
func (m *ResponseMessage) IsBulk() bool {
	return m.X.method() == methodPages || m.X.method() == methodLogReads
}

// optionalField encodes or decodes whether a pointer is set, and returns that. When decoding, it allocates the value.
func optionalField[T any](c *wirefmt.Coder, p **T) bool {
	set := *p != nil
	c.Bool(&set)
	if !c.Writes() {
		*p = nil
		if set {
			*p = new(T)
		}
	}
	return set
}

// CallMode describes what a call needs from a member, and whether it may be repeated.
type CallMode uint8

const (
	CallRead      CallMode = iota // needs a quorum and changes nothing
	CallStale                     // changes nothing, and works without a quorum
	CallPoll                      // like CallRead, but may wait for any time
	CallWrite                     // a write that takes effect once even if it is repeated
	CallWriteOnce                 // a write that must not be repeated after an unknown outcome
)

// StaleReadsKey is the context key that WithStaleReads sets.
type StaleReadsKey struct{}

// IsStale reports whether ctx allows reads that are not linearizable.
func IsStale(ctx context.Context) bool { return ctx.Value(StaleReadsKey{}) != nil }

// ReadMode returns the mode of a read with a context.
func ReadMode(ctx context.Context) CallMode { return ModeOf(IsStale(ctx)) }

// ModeOf returns the mode of a read.
func ModeOf(stale bool) CallMode {
	if stale {
		return CallStale
	}
	return CallRead
}

// TimeField encodes or decodes a time on the group's clock, which may be zero.
func TimeField(c *wirefmt.Coder, v *int64) { wirefmt.Int(c, v, math.MaxInt64) }

// jsonField encodes or decodes *v as JSON, so that later releases can add fields. what names it in the error.
func jsonField(c *wirefmt.Coder, v any, what string) {
	var text []byte
	if c.Writes() {
		text, _ = json.Marshal(v) // a failure leaves text that the client rejects
	}
	c.Part(&text)
	if !c.Writes() && json.Unmarshal(text, v) != nil {
		c.Fail("invalid %s", what)
	}
}
