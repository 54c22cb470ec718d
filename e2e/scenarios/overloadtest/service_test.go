package overloadtest

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
)

// service is what a random load calls.
type service struct {
	calls    []func(context.Context) error // one for each member or client
	setCost  func(time.Duration)           // sets the time of a command, of a sync, or for which a lock is held
	transfer func()                        // changes the leader
	// parallel is set if the cost delays calls, but does not limit their rate.
	parallel bool
}

// costMachine needs the same adjustable time for each command.
type costMachine struct{ cost *atomic.Int64 }

func (costMachine) Signature() id.ID   { return id.Of("cost") }
func (costMachine) Query(struct{}) int { return 0 }

func (m costMachine) Apply(groups.ApplyContext, int) int {
	time.Sleep(time.Duration(m.cost.Load()))
	return 0
}

var services = []struct {
	name string
	open func(l *lab, callers int) service
}{{"execute", openGroup}, {"client", openMapClients}, {"lock", openLockClients}, {"uplink", openNarrowClient}}

func openGroup(l *lab, callers int) (s service) {
	var cost atomic.Int64
	var members []*groups.Group[int, struct{}, int]
	for i := range max(callers, 3) {
		n, disk := l.add(), slowdisk.New()
		l.servers, l.disks = append(l.servers, n), append(l.disks, disk)
		g := must(groups.Join(n, groups.OpenKey("g"), func() costMachine { return costMachine{&cost} }, groups.ExpectMembers(3), groups.WithStorage(disk)))
		members = append(members, g)
		if i < callers {
			s.calls = append(s.calls, func(ctx context.Context) error { _, err := g.Execute(ctx, 0); return err })
		}
	}
	time.Sleep(20 * time.Second)
	s.setCost = func(d time.Duration) { cost.Store(int64(d)) }
	s.transfer = rotateLeader(l, members[0].LeadershipTransfer)
	return s
}

func openMapClients(l *lab, callers int) (s service) {
	serve(l, "m", collections.NewMap[string, int], preferTagged)
	for range callers {
		client := must(collections.NewMapClient[string, int](l.add(), "m"))
		s.calls = append(s.calls, func(ctx context.Context) error { _, err := client.Put(ctx, "k", 1); return err })
	}
	s.setCost, s.parallel = l.setSync, true
	s.transfer = rotateLeader(l, l.moveTag)
	return s
}

// openNarrowClient returns a client whose link to the servers limits the rate of its writes. Further clients would not affect it.
func openNarrowClient(l *lab, _ int) (s service) {
	serve(l, "m", collections.NewMap[string, []byte], preferTagged)
	n, value := l.add(), make([]byte, 8<<10) // much larger than the other messages
	client := must(collections.NewMapClient[string, []byte](n, "m"))
	s.calls = append(s.calls, func(ctx context.Context) error { _, err := client.Put(ctx, "k", value); return err })
	s.setCost = func(d time.Duration) {
		link := l.link
		link.Bandwidth = max(int(float64(len(value))/d.Seconds()), len(value))
		for _, server := range l.servers {
			l.SetLink(n.ID(), server.ID(), link)
		}
	}
	s.transfer = rotateLeader(l, l.moveTag)
	return s
}

func openLockClients(l *lab, callers int) (s service) {
	var hold atomic.Int64
	serve(l, "l", collections.NewKeyedLock, preferTagged)
	for range callers {
		lock := must(collections.NewKeyedLockClient(l.add(), "l"))
		s.calls = append(s.calls, func(ctx context.Context) error {
			lease, err := lock.Acquire(ctx, "k")
			if err == nil {
				l.tasks.Go(func() {
					time.Sleep(time.Duration(hold.Load()))
					lease.Release(l.ctx)
				})
			}
			return err
		})
	}
	s.setCost = func(d time.Duration) { hold.Store(int64(d)) }
	s.transfer = rotateLeader(l, l.moveTag)
	return s
}

// settle connects the callers, sets the round trip between all nodes, and waits until they have measured it and the leader has changed.
func (s service) settle(l *lab, rtt time.Duration) {
	for _, call := range s.calls {
		must(0, call(l.ctx))
	}
	for _, n := range l.running {
		l.move(n, rtt)
	}
	l.setSync(ms)
	time.Sleep(20*rtt + 5*time.Second)
}

// preferTagged lets moveTag change the leader of a collection.
var preferTagged = collections.WithGroup(groups.PreferLeader("leader"))

func (l *lab) moveTag(_ context.Context, to id.PeerID) error {
	for _, n := range l.servers {
		if n.ID() == to {
			must(0, n.Discovery().AddTags("leader"))
		} else {
			must(0, n.Discovery().RemoveTags("leader"))
		}
	}
	return nil
}

// rotateLeader makes the first voter the leader, so that both runs of a load have the same. It returns a function that selects the next.
func rotateLeader(l *lab, transfer func(context.Context, id.PeerID) error) func() {
	turn := 0
	next := func() {
		_ = transfer(l.ctx, l.servers[turn%3].ID()) // a failure only omits one change
		turn++
	}
	next()
	return next
}
