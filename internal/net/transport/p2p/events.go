package p2p

import (
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// maxQueuedEvents is the queue length at which Refused and DuplicateIdentity events are dropped, because anyone can
// cause any number of them. Other events are never dropped. Their number is limited by how fast connections open and
// close.
const maxQueuedEvents = 4096

func (h *host) Watch(fn func(transport.Event)) (cancel func()) { return h.events.Watch(fn) }

func (h *host) emitLocked(e transport.Event) {
	if h.events.LenLocked() < maxQueuedEvents || e.Kind != transport.Rejected && e.Kind != transport.DuplicateIdentity {
		h.events.EmitLocked(e, h.spawnLocked)
	}
}
