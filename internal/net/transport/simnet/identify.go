package simnet

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// SetName sets the addresses to which a DNS name resolves. Without addresses, lookups of the name fail.
func (f *Fabric) SetName(name string, addrs ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names[name] = addrs
}

func (h *host) Resolve(ctx context.Context, address string) (sites []transport.Site, err error) {
	if strings.HasPrefix(address, "/memory/") {
		return []transport.Site{{address}}, nil
	}
	name, _, err := transport.SplitAddress(address)
	if err != nil {
		return nil, err
	}
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	for _, a := range h.f.names[name] {
		sites = append(sites, transport.Site{a})
	}
	if len(sites) == 0 {
		return nil, fmt.Errorf("simnet: look up %s: no such host", name)
	}
	return sites, nil
}

func (h *host) Identify(ctx context.Context, site transport.Site) (id.PeerID, error) {
	ctx, cancel := context.WithTimeout(ctx, h.f.opts.DialTimeout)
	defer cancel()
	responses := make(chan id.PeerID, len(site))
	h.f.mu.Lock()
	closed := h.closed
	until := time.Now().Add(h.f.opts.DialTimeout)
	refusals := make(chan struct{}, len(site))
	for _, a := range site {
		p := h.f.bindings[a]
		if p == nil {
			refusals <- struct{}{}
			continue
		}
		h.f.sendPacket(direction{h.id, p.peer}, until, func() {
			remote := p.host
			h.f.sendPacket(direction{p.peer, h.id}, until, func() {
				if remote == nil {
					refusals <- struct{}{}
				} else {
					responses <- remote.id
				}
			})
		})
	}
	h.f.mu.Unlock()
	if closed {
		return id.PeerID{}, transport.ErrClosed
	}
	for refused := 0; refused < len(site); {
		select {
		case p := <-responses:
			return p, nil
		case <-refusals:
			refused++
		case <-ctx.Done():
			return id.PeerID{}, fmt.Errorf("simnet: identify %v: %w: %w", site, transport.ErrUnreachable, context.Cause(ctx))
		}
	}
	return id.PeerID{}, fmt.Errorf("simnet: identify %v: %w: connection refused", site, transport.ErrUnreachable)
}

// sendPacket runs fn when a packet has traveled from one peer to another. While the direction is blocked, it
// retransmits the packet until the deadline.
func (f *Fabric) sendPacket(d direction, until time.Time, fn func()) {
	switch {
	case time.Now().After(until):
	case f.isBlocked(d):
		f.after(firstRetransmit, func() { f.sendPacket(d, until, fn) })
	default:
		f.at(f.linkOf(d).arrival(time.Now(), controlSize), fn)
	}
}
