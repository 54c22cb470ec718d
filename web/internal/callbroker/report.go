package callbroker

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// protocol forwards a report to the node that has the call. The request is the secret of the call, a line break and the
// encoded Report. The response is one byte, which is 1 if the node has accepted the report.
const protocol = "functions-report/1"

const (
	// idSeparator separates the peer id from the secret in the id of a call.
	idSeparator = "-"

	maxSecret     = 64                          // bytes
	maxReport     = functions.MaxBytes + 64<<10 // bytes of an encoded Report
	reportTimeout = 10 * time.Second
)

// ReportKind is the meaning of a [Report]. The numbers are part of the protocol.
type ReportKind uint8

// The kinds of reports. All but Running end the call.
const (
	Running     ReportKind = 0 // renews the lease
	Succeeded   ReportKind = 1 // Text is the response, in JSON
	Failed      ReportKind = 2 // Code and Text are the function's error
	Declined    ReportKind = 3 // the worker has not started the call and will not
	Interrupted ReportKind = 4 // the worker has canceled the call to shut down
)

// Report is what a worker reports about a call.
type Report struct {
	Function string // must be the function of the call
	Kind     ReportKind
	Code     functions.Code
	Text     string // valid UTF-8 of at most functions.MaxBytes
}

var reportCodec = codec.Must(codec.For[Report]())

func (r Report) outcome() (string, error) {
	switch r.Kind {
	case Succeeded:
		return r.Text, nil
	case Declined:
		return "", functions.ErrNotBegun
	case Interrupted:
		return "", functions.ErrOutcomeUnknown
	default:
		return "", &functions.Error{Code: r.Code, Message: r.Text}
	}
}

// Errors of [Broker.Report].
var (
	// ErrNoCall reports an id that does not belong to a running call of the function.
	ErrNoCall = errors.New("the call is over: its result was delivered, its caller has given up, or its lease has expired")
	// ErrUnreachable reports that the node that has the call did not respond. It may have accepted the report.
	ErrUnreachable = errors.New("the node that has the call is unreachable")
)

// Report delivers a report to the node that has a call, which may be this node. It is safe to repeat.
func (b *Broker) Report(ctx context.Context, callID string, r Report) error {
	owner, secret, _ := strings.Cut(callID, idSeparator)
	peer, err := id.ParsePeerID(owner)
	if err != nil || len(secret) > maxSecret || strings.Contains(secret, "\n") {
		return ErrNoCall
	}
	var accepted bool
	if peer == b.net.ID() {
		accepted = b.accept(secret, r)
	} else if accepted, err = b.forward(ctx, peer, secret, r); err != nil {
		return err
	}
	if !accepted {
		return ErrNoCall
	}
	return nil
}

func (b *Broker) forward(ctx context.Context, peer id.PeerID, secret string, r Report) (accepted bool, err error) {
	request, err := reportCodec.Append([]byte(secret+"\n"), &r)
	if err != nil {
		return false, err
	}
	response, err := transport.Request(ctx, node.Of(b.net).Host, peer, protocol, request, 1)
	switch {
	case err == nil:
		return string(response) == "\x01", nil
	case link.CodeOf(err) == link.CodeUnknownProtocol, link.CodeOf(err) == link.CodeFunctionNotFound: // The first follows a restart.
		return false, nil
	default:
		return false, fmt.Errorf("%w: %v", ErrUnreachable, err)
	}
}

// find returns the call with a secret, or nil if there is none or its caller has given up.
func (b *Broker) find(secret string) *call {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.calls[secret]; c != nil && c.ctx.Err() == nil {
		return c
	}
	return nil
}

// accept applies a report to a call of this node. It returns false if there is no such call.
func (b *Broker) accept(secret string, r Report) bool {
	c := b.find(secret)
	switch {
	case c == nil || c.function != r.Function:
		return false
	case r.Kind == Running:
		chans.Signal(c.extended)
	case b.remove(c):
		c.result <- r
	default:
		return false
	}
	return true
}

// serveReport handles a forwarded report. It reads the report only if the peer knows the secret of a call.
func (b *Broker) serveReport(s transport.Stream) {
	deadline := time.Now().Add(reportTimeout)
	s.SetReadDeadline(deadline)
	s.SetWriteDeadline(deadline)
	in := bufio.NewReaderSize(io.LimitReader(s, maxReport), maxSecret+1)
	line, err := in.ReadSlice('\n')
	secret := strings.TrimSuffix(string(line), "\n")
	if err == nil && b.find(secret) == nil {
		s.Abort(link.CodeFunctionNotFound)
		return
	}
	var body []byte
	if err == nil {
		body, err = io.ReadAll(in)
	}
	var r Report
	if err != nil || reportCodec.Decode(body, &r) != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	response := []byte{0}
	if b.accept(secret, r) {
		response[0] = 1
	}
	if _, err := s.Write(response); err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}
