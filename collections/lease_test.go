package collections_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// A holder whose incoming messages are delayed and whose outgoing messages are dropped must notice the loss of its
// lease before another caller acquires the lock. Its view of the group's time lags, so it must not rely on that time.
func TestLaggingHolderLosesLeaseInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		var locks []*collections.Lock
		for i := range 3 {
			l, err := collections.NewLock(net.Node(i), "l", collections.ExpectMembers(3), collections.LeaseTime(4*time.Second))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			locks = append(locks, l)
		}
		for _, l := range locks {
			waitOnline(t, l)
		}
		leader := net.IndexOf(locks[0].Status().Group.Leader)
		holder, other := (leader+1)%3, (leader+2)%3
		lease, err := locks[holder].Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		net.SetLink(holder, leader, testnet.Link{Delay: time.Second})
		net.CutOneWay(holder, leader)
		net.CutOneWay(holder, other)
		next, err := locks[other].Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		select {
		case <-lease.Done():
		default:
			<-lease.Done()
			t.Errorf("the lock had two holders for %v", time.Since(start))
		}
		if next.Token() <= lease.Token() {
			t.Errorf("token %d after %d", next.Token(), lease.Token())
		}
	})
}

// roles returns the index of the lock's leader among three nodes, and the indexes of the other two nodes.
func roles(net *testnet.Sim, l *collections.Lock) (leader, a, b int) {
	leader = net.IndexOf(l.Status().Group.Leader)
	return leader, (leader + 1) % 3, (leader + 2) % 3
}

// A caller that is partitioned just as it is granted the lock delays other callers only for the initial lease. When the
// response finally arrives, the caller waits for the lock again.
func TestGrantToPartitionedCaller(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openLocks(t, net.Net)
		leader, partitioned, other := roles(net, locks[0])
		mustRelease(t, mustAcquire(t, locks[partitioned]))
		net.SetLink(partitioned, leader, testnet.Link{Delay: 20 * time.Millisecond})
		got := make(chan *collections.Lease)
		go func() { got <- mustAcquire(t, locks[partitioned]) }()
		time.Sleep(30 * time.Millisecond) // the request has arrived, but the response has not
		net.CutOneWay(leader, partitioned)
		if _, held := locks[leader].Holder(); !held {
			t.Fatal("the lock was not granted")
		}
		start := time.Now()
		lease := mustAcquire(t, locks[other])
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("the next caller waited for %v", took)
		}
		net.Heal()
		select {
		case <-got:
			t.Fatal("a caller got the lock while another caller held it")
		case <-time.After(5 * time.Second):
		}
		mustRelease(t, lease)
		late := <-got
		select {
		case <-late.Done():
			t.Error("the partitioned caller got an expired lease")
		default:
		}
		mustRelease(t, late)
	})
}

// A holder that is partitioned soon after the grant keeps the lock for most of the lease time.
func TestInitialLeaseIsExtended(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openLocks(t, net.Net)
		_, holder, _ := roles(net, locks[0])
		lease := mustAcquire(t, locks[holder])
		time.Sleep(200 * time.Millisecond)
		net.Isolate(holder)
		select {
		case <-lease.Done():
			t.Error("the lease expired too early")
		case <-time.After(9 * time.Second):
		}
		<-lease.Done()
	})
}
