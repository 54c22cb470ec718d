package transport

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Timeouts of the client and of the server.
const (
	requestTimeout = 10 * time.Second
	respondTimeout = 5 * time.Second
)

// Request sends a request to a peer on a new stream and returns the response, which may have at most limit bytes. It
// times out after 10 seconds.
func Request(ctx context.Context, h Host, peer id.PeerID, protocol string, request []byte, limit int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := h.Open(ctx, peer, protocol)
	if err != nil {
		return nil, err
	}
	defer s.Abort(link.CodeSuccess)
	defer context.AfterFunc(ctx, func() { s.Abort(link.CodeCancelled) })()
	if len(request) > 0 {
		if _, err := s.Write(request); err != nil {
			return nil, err
		}
	}
	if err := s.CloseWrite(); err != nil {
		return nil, err
	}
	response, err := io.ReadAll(io.LimitReader(s, int64(limit)+1))
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, err
	case len(response) > limit:
		return nil, fmt.Errorf("the response has more than %d bytes", limit)
	}
	return response, nil
}

// Respond serves a [Request] whose body is an id. It writes the result of handle as the response.
func Respond(s Stream, handle func(id.ID) []byte) {
	deadline := time.Now().Add(respondTimeout)
	s.SetReadDeadline(deadline)
	s.SetWriteDeadline(deadline)
	var key id.ID
	if _, err := io.ReadFull(s, key[:]); err != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	if body := handle(key); len(body) > 0 {
		if _, err := s.Write(body); err != nil {
			s.Abort(link.CodeOf(err))
			return
		}
	}
	s.Close()
}
