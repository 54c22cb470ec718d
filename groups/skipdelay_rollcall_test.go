package groups_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// scriptedListDisk is a fakeDisk whose list of groups is set by the test. The list is empty at first.
type scriptedListDisk struct {
	*fakeDisk
	group  atomic.Pointer[id.ID]
	broken atomic.Bool
}

func (d *scriptedListDisk) Groups() ([]id.ID, error) {
	if d.broken.Load() {
		return nil, errors.New("input/output error")
	}
	if group := d.group.Load(); group != nil {
		return []id.ID{*group}, nil
	}
	return nil, nil
}

// A complete group skips the bootstrap delay if and only if every other node has responded that it does not have the
// group. A node whose roll call fails may have the group. The test covers all pairs of responses of two other nodes.
func TestDelayIsSkippedOnlyIfNoOtherNodeMayHaveGroup(t *testing.T) {
	t.Parallel()
	const members, protocol = 3, "held-groups/1"
	type otherNode struct {
		host  transport.Host
		disk  *scriptedListDisk
		group id.ID
	}
	responses := []struct {
		name         string
		mayHaveGroup bool
		prepare      func(otherNode)
	}{
		{"another group", false, func(n otherNode) { n.disk.group.Store(new(id.Of("another group"))) }},
		{"stored group", true, func(n otherNode) { n.disk.group.Store(&n.group) }},
		{"unreadable store", true, func(n otherNode) { n.disk.broken.Store(true) }},
		{"rejected request", true, func(n otherNode) { n.host.Handle(protocol, transport.Reject) }},
		{"truncated list", true, func(n otherNode) {
			n.host.Handle(protocol, func(s transport.Stream) {
				s.Write(n.group[:id.Size-1])
				s.Close()
			})
		}},
	}
	for i, first := range responses {
		for _, second := range responses[i:] {
			t.Run(first.name+" and "+second.name, func(t *testing.T) {
				onLAN(t, func(l lan) {
					for host := range members {
						l.boot(host, peersOf(0), mosaik.WithMembers(members), mosaik.WithStorage(newFakeDisk()))
					}
					var others [2]otherNode
					for k := range others {
						disk := &scriptedListDisk{fakeDisk: newFakeDisk()}
						net := l.boot(members+k, peersOf(0), mosaik.WithMembers(members), mosaik.WithStorage(disk))
						others[k] = otherNode{host: node.Of(net).Host, disk: disk}
					}
					time.Sleep(10 * time.Second)

					// The roll call starts only when all members have joined.
					g := l.join(l.Node(0))
					others[0].group, others[1].group = g.ID(), g.ID()
					first.prepare(others[0])
					second.prepare(others[1])
					all := []*counterGroup{g, l.join(l.Node(1)), l.join(l.Node(2))}
					switch {
					case first.name == "stored group" || second.name == "stored group":
						time.Sleep(time.Minute)
						if s := g.Status(); s.History != "" || !strings.Contains(s.Reason, "only in its store") {
							l.t.Errorf("beside a store with the group: %v", s)
						}
					case first.mayHaveGroup || second.mayHaveGroup:
						l.wantDelay(all...)
					default:
						l.wantOneHistory(500*time.Millisecond, all...)
					}
				})
			})
		}
	}
}
