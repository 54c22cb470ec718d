package collections_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestLockOrderSurvivesQuorumLoss(t *testing.T) {
	for _, role := range []string{"observers", "clients", "mixed"} {
		for _, fault := range []string{"pause", "partition"} {
			t.Run(fmt.Sprint(role, "/", fault), func(t *testing.T) {
				withSim(t, 7, func(t *testing.T, net *testnet.Sim) {
					var voters []*collections.Lock
					for i := range 3 {
						voters = append(voters, must(collections.NewLock(net.Node(i), "l", collections.ExpectMembers(3))))
					}
					net.WaitFor("three voters", func() bool { return voters[2].Status().Group.Voters == 3 })
					var callers []lockAcquirer
					for i := 3; i < 7; i++ {
						if role == "clients" || role == "mixed" && i%2 == 0 {
							callers = append(callers, mustConnect[*collections.LockClient](t)(collections.NewLockClient(net.Node(i), "l")))
						} else {
							callers = append(callers, mustOpen[*collections.Lock](t)(collections.NewLock(net.Node(i), "l", collections.Observer())))
						}
					}
					if role == "mixed" {
						callers = append(callers, voters[0], voters[2])
					}
					mustAcquire(t, voters[2])
					checkLockOrder(t, callers, func() {
						defer net.Heal()
						for i := range 2 {
							if fault == "partition" {
								net.Isolate(i)
							} else {
								net.Pause(i)
								defer net.Resume(i)
							}
						}
						time.Sleep(30 * time.Second)
					})
				})
			})
		}
	}
}

func TestLockPassesWaiterThatDoesNotReconnect(t *testing.T) {
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openOnThreeNodes(t, net, collections.NewLock)
		mustAcquire(t, locks[0])
		ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
		defer cancel()
		go locks[0].Acquire(ctx)
		time.Sleep(time.Second)
		net.Isolate(0)
		net.Pause(1)
		time.AfterFunc(30*time.Second, func() { net.Resume(1) })
		_, err := locks[2].Acquire(ctx)
		checkNoError(t, err)
	})
}
