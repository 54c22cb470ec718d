package engine

import (
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// server is the producer's end of a link from a consumer's node.
type server struct {
	*peerlink.Link
	svc *Service

	mu      sync.Mutex               // guards all following fields
	subs    map[uint32]*producerSide // accepted subscriptions by channel number
	pending map[uint32]*request      // requests without a response, including canceled requests
	closed  bool                     // the link is closed
}

// ready implements port.
func (srv *server) ready(ps *producerSide) { srv.AddSource(ps) }

// read handles the frames from the consumer's node until the link is closed.
func (srv *server) read() error {
	first, err := srv.In.Next()
	if err != nil {
		return err
	}
	if err := wire.DecodePreface(first, srv.svc.node.Network); err != nil {
		srv.svc.metrics.rejected.Inc()
		return err
	}
	return readFrames(srv.In, srv.handle)
}

func (srv *server) handle(kind wire.Kind, body []byte) error {
	switch kind {
	case wire.KindPing:
	case wire.KindSubscribe:
		var f wire.Subscribe
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("subscribe: %w", err)
		}
		r := &request{server: srv, sub: f, peer: srv.Peer, since: time.Now()}
		srv.mu.Lock()
		duplicate := srv.subs[f.Channel] != nil || srv.pending[f.Channel] != nil
		overLimit := len(srv.subs)+len(srv.pending) >= maxChannels
		if !duplicate && !overLimit {
			srv.pending[f.Channel] = r
		}
		srv.mu.Unlock()
		switch {
		case duplicate:
			return link.Violation("channel %d is in use", f.Channel)
		case overLimit:
			srv.Control(wire.Refuse{Channel: f.Channel, Code: link.CodeOverloaded, Detail: "too many subscriptions"}.Append)
		default:
			srv.svc.post(func() { srv.svc.handleRequest(r) })
		}
	case wire.KindCredit:
		var f wire.Credit
		if err := f.Decode(body); err != nil {
			return link.Violation("credit: %w", err)
		}
		if ps := srv.sub(f.Channel); ps != nil {
			ps.credit(f)
		}
	case wire.KindResize:
		var f wire.Resize
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("resize: %w", err)
		}
		if ps := srv.sub(f.Channel); ps != nil {
			ps.resize(f.Window)
		}
	case wire.KindCancel:
		var f wire.Cancel
		if err := wirefmt.Decode(body, &f); err != nil {
			return link.Violation("cancel: %w", err)
		}
		if ps := srv.markCanceled(f.Channel); ps != nil {
			srv.handleCancel(ps, f.Code)
		}
	default:
		return link.Violation("unknown frame kind %d", kind)
	}
	return nil
}

// handleCancel closes a subscription that the consumer has canceled. If the consumer does not allow this node, it
// records that for the status.
func (srv *server) handleCancel(ps *producerSide, code link.Code) {
	detail, first := "the consumer canceled the subscription", !ps.closed.Load()
	if code == link.CodeStreamNotAllowed {
		detail = deniedDetail
	}
	ps.close(code, detail, false)
	if first && code == link.CodeStreamNotAllowed {
		ps.sink.svc.recordDenial(ps.sink, ps.channel.Consumer)
	}
}

func (srv *server) sub(channel uint32) *producerSide {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	return srv.subs[channel]
}

// markCanceled marks a pending request on a channel as canceled. It returns the channel's subscription, or nil if none
// has been accepted.
func (srv *server) markCanceled(channel uint32) *producerSide {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if r := srv.pending[channel]; r != nil {
		r.canceled = true
	}
	return srv.subs[channel]
}

// needsResponse reports whether a request still needs a response. If not, it removes the request.
func (srv *server) needsResponse(r *request) bool {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if r.canceled || srv.closed {
		delete(srv.pending, r.sub.Channel)
		return false
	}
	return true
}

// register replaces an accepted request with its subscription. It returns false if the request was canceled or the link
// is closed.
func (srv *server) register(r *request, ps *producerSide) bool {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	delete(srv.pending, r.sub.Channel)
	if r.canceled || srv.closed {
		return false
	}
	srv.subs[ps.number] = ps
	return true
}

// reject removes a request and sends the rejection.
func (srv *server) reject(r *request, code link.Code, detail string) {
	srv.mu.Lock()
	delete(srv.pending, r.sub.Channel)
	srv.mu.Unlock()
	srv.Control(wire.Refuse{Channel: r.sub.Channel, Code: code, Detail: detail}.Append)
}

func (s *Service) removeFromLink(ps *producerSide) {
	if srv, ok := ps.port.(*server); ok {
		srv.mu.Lock()
		delete(srv.subs, ps.number)
		srv.mu.Unlock()
	}
}
