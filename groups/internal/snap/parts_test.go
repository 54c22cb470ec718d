package snap

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// A plan fetches every part that some member has, spares the leader, and explains why it cannot get the others.
func TestPartPlan(t *testing.T) {
	t.Parallel()
	leader, a, b := id.PeerID{1}, id.PeerID{2}, id.PeerID{3}
	const unreachable = Status(255)
	only := func(peer id.PeerID, key uint64, status Status) func(id.PeerID, uint64) Status {
		return func(p id.PeerID, k uint64) Status {
			if k == key && p != peer {
				return status
			}
			return StatusOK
		}
	}
	for _, c := range []struct {
		name                string
		respond             func(peer id.PeerID, key uint64) Status
		fetched, fromLeader int
		err                 string
	}{
		{"all have all parts", only(a, 99, StatusOK), 10, 0, ""},
		{"only the leader has a part", only(leader, 3, StatusNotFound), 10, 1, ""},
		{"a part was deleted", only(id.PeerID{}, 0, StatusNotFound), 9, 0, ErrSuperseded.Error()},
		{"a part is damaged everywhere", only(id.PeerID{}, 0, StatusNotReady), 9, 0, "intact copy"},
		{"all connections fail", func(id.PeerID, uint64) Status { return unreachable }, 0, 0, "nothing arrived for 30s"},
	} {
		var refs []PartRef
		for key := range uint64(10) {
			refs = append(refs, PartRef{Key: key, Size: 1})
		}
		plan := NewPartPlan(0, refs, Limits{})
		fetched, fromLeader, failure := make(map[uint64]bool), 0, ""
		for now := time.Duration(0); !plan.Complete(); now += 100 * time.Millisecond {
			next, err := plan.Next(now, []id.PeerID{leader, a, b}, leader)
			if err != nil {
				failure = err.Error()
				break
			}
			if len(next) > maxPartsInFlight || now > time.Minute {
				t.Fatalf("%s: %d parts are in flight after %v", c.name, len(next), now)
			}
			for _, x := range next {
				status := c.respond(x.Peer, x.Part.Key)
				if status == unreachable {
					plan.Fail(now, x, "is down")
					continue
				}
				plan.OnResponse(now, x, status)
				if status == StatusOK {
					fetched[x.Part.Key] = true
					if x.Peer == leader {
						fromLeader++
					}
				}
			}
		}
		if len(fetched) != c.fetched || fromLeader != c.fromLeader || !strings.Contains(failure, c.err) || (failure == "") != (c.err == "") {
			t.Errorf("%s: fetched %d parts, %d from the leader; error %q", c.name, len(fetched), fromLeader, failure)
		}
	}
}
