package monitor

import (
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// selection describes how the producers and consumers of streams select each other with streams.Require. An excluded peer
// is not a problem while other peers are connected.
type selection struct {
	connected map[id.ID]bool     // streams that have a channel
	excluded  map[streamEnd]bool // ends that do not meet the requirement of a peer
}

// streamEnd identifies a producer or a consumer.
type streamEnd struct {
	stream   id.ID
	node     string // label of the node
	producer bool
}

func (v *view) endOf(s *Stream) streamEnd {
	end := streamEnd{stream: s.ID, producer: s.Producer}
	if n := v.nodes[s.Node]; n != nil {
		end.node = n.Label()
	}
	return end
}

func (v *view) findSelection() selection {
	sel := selection{make(map[id.ID]bool), make(map[streamEnd]bool)}
	for i := range v.Streams {
		s := &v.Streams[i]
		sel.connected[s.ID] = sel.connected[s.ID] || len(s.Channels) > 0
		for j, reason := range s.Refused {
			switch {
			case !diagnose.IsUnmetRequirement(diagnose.CodeAt(s.RefusedCodes, j), reason):
			case strings.Contains(reason, " by the peer: "):
				sel.excluded[v.endOf(s)] = true
			default:
				sel.excluded[streamEnd{s.ID, cutBefore(reason, ": "), !s.Producer}] = true
			}
		}
	}
	return sel
}

// isStandby reports whether the peers of an end have selected other nodes.
func (sel selection) isStandby(end streamEnd) bool {
	return sel.connected[end.stream] && sel.excluded[end]
}

// lacksPeers reports whether s is offline because it has no channel.
func lacksPeers(s *Stream) bool {
	return s.Code == status.CodeNoConsumer || s.Code == status.CodeNoProducer
}
