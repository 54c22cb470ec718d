package engine

import (
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// server is the producer's end of a link from a consumer's node.
type server struct {
	*peerlink.Link
	svc *Service

	mu    sync.Mutex               // guards all following fields
	subs  map[uint32]*producerSide // accepted subscriptions by channel number
	asked map[uint32]*request      // requests without a response, including canceled requests
	gone  bool                     // the link is closed
}

// ready implements port.
func (v *server) ready(o *producerSide) { v.AddSource(o) }

// read handles the frames from the consumer's node until the link is closed.
func (v *server) read() error {
	first, err := v.In.Next()
	if err != nil {
		return err
	}
	if err := wire.DecodePreface(first, v.svc.node.Network); err != nil {
		v.svc.metrics.rejected.Inc()
		return err
	}
	return each(v.In, v.handle)
}

func (v *server) handle(kind wire.Kind, body []byte) error {
	switch kind {
	case wire.KindPing:
	case wire.KindSubscribe:
		var f wire.Subscribe
		if err := f.Decode(body); err != nil {
			return link.Violation("subscribe: %w", err)
		}
		r := &request{server: v, sub: f, peer: v.Peer, since: time.Now()}
		v.mu.Lock()
		twice := v.subs[f.Channel] != nil || v.asked[f.Channel] != nil
		over := len(v.subs)+len(v.asked) >= maxChannels
		if !twice && !over {
			v.asked[f.Channel] = r
		}
		v.mu.Unlock()
		switch {
		case twice:
			return link.Violation("channel %d is in use", f.Channel)
		case over:
			v.Control(wire.Refuse{Channel: f.Channel, Code: link.CodeOverloaded, Detail: "too many subscriptions"}.Append)
		default:
			v.svc.post(func() { v.svc.receive(r) })
		}
	case wire.KindCredit:
		var f wire.Credit
		if err := f.Decode(body); err != nil {
			return link.Violation("credit: %w", err)
		}
		if o := v.sub(f.Channel); o != nil {
			o.credit(f)
		}
	case wire.KindCancel:
		var f wire.Cancel
		if err := f.Decode(body); err != nil {
			return link.Violation("cancel: %w", err)
		}
		if o := v.cancelled(f.Channel); o != nil {
			v.cancel(o, f.Code)
		}
	default:
		return link.Violation("unknown frame kind %d", kind)
	}
	return nil
}

// handleCancel closes a subscription that the consumer has canceled. If the consumer does not allow this node, it
// records that for the status.
func (v *server) cancel(o *producerSide, code link.Code) {
	detail, first := "the consumer canceled the subscription", !o.closed.Load()
	if code == link.CodeStreamNotAllowed {
		detail = deniedDetail
	}
	o.close(code, detail, false)
	if first && code == link.CodeStreamNotAllowed {
		o.sink.svc.denied(o.sink, o.channel.Consumer)
	}
}

func (v *server) sub(channel uint32) *producerSide {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.subs[channel]
}

// markCanceled marks a pending request on a channel as canceled. It returns the channel's subscription, or nil if none
// has been accepted.
func (v *server) cancelled(channel uint32) *producerSide {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r := v.asked[channel]; r != nil {
		r.cancelled = true
	}
	return v.subs[channel]
}

// needsResponse reports whether a request still needs a response. If not, it removes the request.
func (v *server) wanted(r *request) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r.cancelled || v.gone {
		delete(v.asked, r.sub.Channel)
		return false
	}
	return true
}

// register replaces an accepted request with its subscription. It returns false if the request was canceled or the link
// is closed.
func (v *server) answer(r *request, o *producerSide) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.asked, r.sub.Channel)
	if r.cancelled || v.gone {
		return false
	}
	v.subs[o.number] = o
	return true
}

// reject removes a request and sends the rejection.
func (v *server) refuse(r *request, code link.Code, detail string) {
	v.mu.Lock()
	delete(v.asked, r.sub.Channel)
	v.mu.Unlock()
	v.Control(wire.Refuse{Channel: r.sub.Channel, Code: code, Detail: detail}.Append)
}

func (s *Service) unlist(o *producerSide) {
	if v, ok := o.port.(*server); ok {
		v.mu.Lock()
		delete(v.subs, o.number)
		v.mu.Unlock()
	}
}
