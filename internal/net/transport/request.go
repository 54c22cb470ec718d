package transport

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Timeouts of the client and of the server.
const (
	requestTimeout = 10 * time.Second
	respondTimeout = 5 * time.Second
)

// Request sends a request to a peer on a new stream and returns the response, which may have at most limit bytes. It
// times out after 10 seconds without progress.
func Request(ctx context.Context, h Host, peer id.PeerID, protocol string, request []byte, limit int) ([]byte, error) {
	ctx, watchdog := link.WithWatchdog(ctx, requestTimeout)
	defer watchdog.Stop()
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
	response, err := io.ReadAll(io.LimitReader(watchdog.Watch(s), int64(limit)+1))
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
	s.SetReadDeadline(time.Now().Add(respondTimeout))
	var key id.ID
	if _, err := io.ReadFull(s, key[:]); err != nil {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	if _, err := link.WriteAll(s, handle(key), respondTimeout); err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}
