package peerlink

import (
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// maxIncoming is the maximum number of links that a peer may open to a service. A peer needs more than one link only
// until a dead link is detected.
const maxIncoming = 4

// Incoming holds the links that peers have opened to a service. The zero value is empty. The service's lock
// guards it.
type Incoming struct{ links map[*Link]struct{} }

// Add adds a link. If the peer has too many, it closes the oldest.
func (in *Incoming) Add(l *Link) {
	n, oldest := 0, l
	for o := range in.links {
		if o.Peer == l.Peer {
			n++
			if o.Since.Before(oldest.Since) {
				oldest = o
			}
		}
	}
	if in.links == nil {
		in.links = make(map[*Link]struct{})
	}
	in.links[l] = struct{}{}
	if n >= maxIncoming {
		oldest.Abort(link.CodeOverloaded)
	}
}

// Remove removes a closed link.
func (in *Incoming) Remove(l *Link) { delete(in.links, l) }

// KeepAlive sends pings on idle links. It returns false if there are no links.
func (in *Incoming) KeepAlive() bool {
	for l := range in.links {
		l.KeepAlive()
	}
	return len(in.links) > 0
}

// All returns the links.
func (in *Incoming) All() []*Link { return slices.Collect(maps.Keys(in.links)) }
