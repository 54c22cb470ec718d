package fleettest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

func TestNewPodsWaitForSilentHosts(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	for added, late := range map[int]time.Duration{2: 2 * time.Minute, 3: 15 * time.Second, 4: 15 * time.Second} {
		t.Run(fmt.Sprint(added), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				old, fresh := f.cluster(), f.add(added)
				f.partition(old, fresh)
				f.start(fresh...)
				f.stayOut(late, "stock", fresh...)
				if reason := fresh[0].group("stock").Reason; !strings.Contains(reason, "shop at "+old[0].addr) {
					f.Errorf("the reason is %q", reason)
				}
				f.fabric.Heal()
				f.serves("stock", true, fresh...)
			})
		})
	}
}

func TestFirstStartWithSilentSeeds(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, c := range map[string]struct {
		pods, stale int
		listed      bool // the seeds list the stale addresses apart from the name
		waits       bool // the silent hosts are no minority
	}{
		"one missing host":           {pods: 2, stale: 1},
		"two stale records":          {pods: 3, stale: 2},
		"two stale seeds":            {pods: 3, stale: 2, listed: true},
		"many stale records":         {pods: 3, stale: 5, waits: true},
		"many stale seeds":           {pods: 3, stale: 5, listed: true, waits: true},
		"a missing host, stale seed": {pods: 2, stale: 2, listed: true, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f *fleet) {
				pods := f.add(c.pods)
				for i := range c.stale {
					f.stale = append(f.stale, fmt.Sprint("/memory/", 100+i))
				}
				if c.listed {
					for _, p := range pods {
						p.seeds = append(p.seeds, f.stale...)
					}
					f.stale = nil
				}
				start := time.Now()
				f.start(pods...)
				if c.waits {
					f.stayOut(3*time.Minute, "stock", pods...)
					f.waitFor(status.CodeBootstrapBlocked, "stock", pods...)
					return
				}
				f.serves("stock", false, pods...)
				if took := time.Since(start); took > 15*time.Second {
					f.Errorf("the start took %v", took)
				}
			})
		})
	}
}

// Two empty pods start before the pod with the data is listed. They stop being ready when it returns, also after a restart, and
// stay so while it is recovered.
func TestOlderHistoryEndsReadiness(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		stop(pods...)
		wipe(pods[:2]...)
		f.start(pods[:2]...)
		f.serves("stock", false, pods[:2]...)
		stop(pods[0])
		f.start(pods[0])
		f.ready(pods[:2]...)
		start := time.Now()
		f.start(pods[2])
		outdated := func(p *pod) bool {
			return p.whyNotReady() != nil && slices.Contains(p.group("stock").NoteCodes, status.CodeOlderHistory)
		}
		f.wait("the older history", func() bool { return outdated(pods[0]) && outdated(pods[1]) })
		if took := time.Since(start); took > 15*time.Second {
			f.Errorf("the pods stayed ready for %v", took)
		}
		stop(pods[2])
		time.Sleep(2 * time.Minute)
		if !outdated(pods[0]) || !strings.Contains(pods[0].whyNotReady().Error(), "older history") {
			f.Fatalf("without the older history's host: %v", pods[0].whyNotReady())
		}
		wipe(pods[2]) // the operator keeps the new history
		f.start(pods[2])
		f.serves("stock", false, pods...)
	})
}

// Only the younger of two provisional histories stops being ready.
func TestOlderHistoryStaysReady(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulate(t, func(f *fleet) {
		f.stale = []string{"/memory/100"}
		old, fresh := f.cluster(), f.add(5) // enough to outnumber the silent hosts
		f.partition(old, fresh)
		f.start(fresh...)
		f.serves("stock", false, fresh...)
		fresh[0].put("stock", "new") // otherwise they join the older history
		f.fabric.Heal()
		f.wait("the older history", func() bool { return !slices.ContainsFunc(fresh, func(p *pod) bool { return p.whyNotReady() == nil }) })
		time.Sleep(time.Minute)
		f.serves("stock", true, old...)
	})
}

func TestSeparateInstallationsStayReady(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulate(t, func(f *fleet) {
		prod, staging := f.cluster(), f.add(3)
		for _, p := range staging {
			p.seeds = []string{staging[0].addr, staging[1].addr, staging[2].addr}
		}
		f.start(staging[:2]...)
		f.ready(staging[:2]...)
		f.start(staging[2]) // completes the provisional history
		f.ready(staging...)
		staging[0].put("stock", "new")
		time.Sleep(5 * time.Second)
		stop(staging[0])
		staging[0].seeds = append(staging[0].seeds, prod[0].addr)
		f.start(staging[0])
		f.wait("the conflict", func() bool { return len(staging[0].group("stock").Conflicts) > 0 })
		time.Sleep(30 * time.Second)
		f.serves("stock", true, prod...)
		f.serves("stock", false, staging...)
	})
}

// A program that reaches both sides relays the entries of the old pods, which does not make them reachable.
func TestRelayedEntriesDoNotEndWait(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulate(t, func(f *fleet) {
		old, fresh, program := f.cluster(), f.add(2), f.addProgram("/memory/50")
		f.wait("the program's peers", func() bool { return program.Discovery().Catalog().Len() >= 3 })
		for _, p := range fresh {
			p.seeds = append(p.seeds, "/memory/50")
			for _, o := range old {
				f.fabric.Block(o.id(), p.id())
				f.fabric.Block(p.id(), o.id())
			}
		}
		f.fabric.Isolate(program.ID())
		f.start(fresh...)
		time.Sleep(12 * time.Second)
		f.fabric.Rejoin(program.ID())
		f.stayOut(90*time.Second, "stock", fresh...)
	})
}

// A pod that joins a complete installation stays ready when another of its seeds turns out to belong to an older one.
func TestJoiningDoesNotMakeHistoryProvisional(t *testing.T) {
	simulate(t, func(f *fleet) {
		prod, staging := f.cluster(), f.add(4)
		for _, p := range staging {
			p.seeds = []string{staging[0].addr, staging[1].addr, staging[2].addr}
		}
		f.start(staging[:3]...)
		f.ready(staging[:3]...)
		staging[0].put("stock", "new")
		time.Sleep(5 * time.Second)
		staging[3].seeds = append(staging[3].seeds, prod[0].addr)
		f.partition(prod, staging)
		f.start(staging[3])
		f.ready(staging[3])
		f.fabric.Heal()
		f.wait("the conflict", func() bool { return len(staging[3].group("stock").Conflicts) > 0 })
		time.Sleep(10 * time.Second)
		f.serves("stock", false, staging...)
	})
}

// A provisional history stays ready beside an older one that none of its seeds holds.
func TestOlderHistoryOfOtherHostsIsOnlyConflict(t *testing.T) {
	simulate(t, func(f *fleet) {
		prod, staging := f.cluster(), f.add(2)
		for _, p := range staging {
			p.seeds = []string{staging[0].addr, staging[1].addr, "/memory/100"}
		}
		f.start(staging...)
		f.ready(staging...)
		staging[0].put("stock", "new")
		must(0, prod[0].net.Discovery().SyncWith(f.Context(), staging[0].net.Addr()))(f.T)
		f.wait("the conflict", func() bool { return len(staging[0].group("stock").Conflicts) > 0 })
		time.Sleep(10 * time.Second)
		f.serves("stock", false, staging...)
	})
}

func TestCreationWaitsForNoSeed(t *testing.T) {
	simulate(t, func(f *fleet) {
		f.stale = []string{"/memory/100", "/memory/101"}
		pods := f.cluster()
		pods[0].create("first")
		stop(pods[2])
		ctx, cancel := context.WithTimeout(f.Context(), 15*time.Second)
		defer cancel()
		must(pods[0].meta.Create(ctx, metastore.Key{Kind: "map", Name: "second"}, metastore.Config{}))(f.T)
		pods[0].put("second", "old")
		f.start(pods[2])
		f.serves("second", true, pods...)
	})
}
