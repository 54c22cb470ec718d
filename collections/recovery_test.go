package collections_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// recoverable is a replica of a collection with three members.
type recoverable interface {
	RecoveryPlan(context.Context) (groups.Plan, error)
	Recover(context.Context, groups.Plan) error
}

// unrepeatableWork makes writes that a merge cannot apply again, with the given values. check verifies that they have kept their effect.
type unrepeatableWork func(values []int) (check func())

// Each function opens a collection on a node.
var unrepeatableWorkloads = map[string]func(*testing.T, *mosaik.Network) (recoverable, unrepeatableWork){
	"list": func(t *testing.T, node *mosaik.Network) (recoverable, unrepeatableWork) {
		list, err := collections.NewVec[int](node, "list", collections.ExpectMembers(3))
		checkNoError(t, err)
		return list, func(values []int) func() {
			for _, v := range values {
				_, err := list.Tx(t.Context(), func(ctx context.Context, tx *collections.Vec[int]) error {
					_, err := tx.PushBack(ctx, v)
					return err
				})
				checkNoError(t, err)
			}
			return func() {
				var got []int
				for _, v := range list.All() {
					got = append(got, v)
				}
				if !slices.Equal(got, values) {
					t.Errorf("the list is %v, want %v", got, values)
				}
			}
		}
	},
	"jobs": func(t *testing.T, node *mosaik.Network) (recoverable, unrepeatableWork) {
		q, err := jobs.Open[int](node, "jobs", collections.ExpectMembers(3))
		checkNoError(t, err)
		replica, err := collections.NewPriorityQueue[int, string, int](node, "jobs", collections.ExpectMembers(3))
		checkNoError(t, err)
		go q.SetPolicy(t.Context(), jobs.Policy{}) // the first use of jobs needs all members
		return replica, func(values []int) func() {
			var runs sync.Map
			go q.Run(t.Context(), jobs.Pool{Workers: 2}, func(_ context.Context, job *jobs.Job[int]) error {
				_, again := runs.Swap(job.Value(), false)
				runs.Store(job.Value(), again)
				return nil
			})
			for _, v := range values {
				_, err := q.Enqueue(t.Context(), v)
				checkNoError(t, err)
			}
			time.Sleep(time.Second)
			completed := func() uint64 {
				stats, err := q.Stats(t.Context())
				checkNoError(t, err)
				return stats.Completed
			}
			before := completed()
			return func() {
				for _, v := range values {
					if again, ran := runs.Load(v); !ran || again.(bool) {
						t.Errorf("job %d has run: %v; more than once: %v", v, ran, again)
					}
				}
				if before != uint64(len(values)) || completed() < before {
					t.Errorf("%d jobs were completed before the merge, and %d after it", before, completed())
				}
			}
		}
	},
	"lock": func(t *testing.T, node *mosaik.Network) (recoverable, unrepeatableWork) {
		lock, err := collections.NewLock(node, "lock", collections.ExpectMembers(3))
		checkNoError(t, err)
		return lock, func([]int) func() {
			lease := mustAcquire(t, lock)
			return func() {
				select {
				case <-lease.Done():
					t.Error("the holder has lost the lock")
				default:
					mustRelease(t, lease)
				}
			}
		}
	},
	"log": func(t *testing.T, node *mosaik.Network) (recoverable, unrepeatableWork) {
		log, err := collections.NewLog[int](node, "log", collections.ExpectMembers(3))
		checkNoError(t, err)
		return log, func(values []int) func() {
			name := fmt.Sprint("effects ", values[0])
			effects := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](node, name))
			go log.Cursor(name).Run(t.Context(), func(ctx context.Context, batch []collections.Item[int]) error {
				for _, item := range batch {
					if _, err := effects.Add(collections.Step(ctx, fmt.Sprint("add ", item.Offset)), item.Value, 1); err != nil {
						return err
					}
				}
				return nil
			})
			last := len(values) - 1
			_, err := log.Append(t.Context(), values[:last]...)
			checkNoError(t, err)
			time.Sleep(time.Second)
			return func() {
				_, err := log.Append(t.Context(), values[last]) // the cursor must not be stuck
				checkNoError(t, err)
				time.Sleep(time.Second)
				for _, v := range values {
					if n, _ := effects.Get(v); n != 1 {
						t.Errorf("item %d has taken effect %d times", v, n)
					}
				}
			}
		}
	},
}

// The recovered leader has more uncommitted commands than the old hosts acknowledge after their return. These commands are not
// shared although their indices are, so the merge reports them.
func TestOldHostsReportWritesThatReplaceUncommittedOnes(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		var lists []*collections.Vec[int]
		var works []unrepeatableWork
		for _, node := range net.Nodes() {
			list, work := unrepeatableWorkloads["list"](t, node)
			lists, works = append(lists, list.(*collections.Vec[int])), append(works, work)
		}
		time.Sleep(15 * time.Second)
		leader := net.IndexOf(lists[0].Status().Group.Leader)
		works[leader]([]int{1})
		net.Isolate(0, 1, 2)
		for i := range 5 {
			go lists[leader].PushBack(t.Context(), i)
		}
		time.Sleep(30 * time.Second)
		plan, err := lists[leader].RecoveryPlan(t.Context())
		checkNoError(t, err)
		checkNoError(t, lists[leader].Recover(t.Context(), plan))
		net.Heal()
		net.Partition([]int{leader})
		time.Sleep(15 * time.Second)
		works[(leader+1)%3]([]int{2, 3})
		net.Heal()
		net.WaitFor("the report", func() bool {
			return slices.ContainsFunc(lists, func(l *collections.Vec[int]) bool {
				return strings.Contains(l.Status().Group.Note, "a merge has dropped 2 acknowledged writes")
			})
		})
	})
}

// An operator recovers node 0 without the two others. Its work stays when they return, unless they have served all along.
func TestOldHostsReturn(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, c := range map[string]struct{ writeBefore, fail, writeAfter, oldHostsWin bool }{
		"without further commands":    {},
		"with commands of their own":  {writeBefore: true, fail: true},
		"writing before they connect": {fail: true, writeAfter: true},
		"that were never lost":        {writeAfter: true, oldHostsWin: true},
	} {
		for kind, open := range unrepeatableWorkloads {
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
					survivor, workOnSurvivor := open(t, net.Node(0))
					_, workOnOldHost := open(t, net.Node(1))
					open(t, net.Node(2))
					time.Sleep(15 * time.Second)
					net.Partition([]int{0})
					time.Sleep(5 * time.Second)
					if c.writeBefore {
						workOnOldHost([]int{1, 2, 3, 4, 5, 6, 7, 8})
					}
					if c.fail {
						net.Cut(1, 2)
					}
					time.Sleep(30 * time.Second)
					plan, err := survivor.RecoveryPlan(t.Context())
					checkNoError(t, err)
					checkNoError(t, survivor.Recover(t.Context(), plan))
					check := workOnSurvivor([]int{11, 12, 13})
					net.Mend(1, 2)
					time.Sleep(15 * time.Second)
					if c.writeAfter {
						if checkOldHost := workOnOldHost([]int{21, 22, 23, 24, 25, 26, 27, 28}); c.oldHostsWin {
							check = checkOldHost
						}
					}
					net.Heal()
					time.Sleep(time.Minute)
					if plan, err := survivor.RecoveryPlan(t.Context()); err != nil || len(plan.Survivors) != 3 {
						t.Fatalf("the histories have not merged: %+v, %v", plan, err)
					}
					check()
				})
			})
		}
	}
}
