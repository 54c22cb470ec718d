package fleettest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// Each pod becomes ready with a new collection, and the first stays ready while the second bootstraps it.
func TestRolloutAddsCollection(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, flags := range [][]string{nil, {"stock"}} {
		t.Run(fmt.Sprint(flags), func(t *testing.T) {
			simulate(t, func(f *fleet) {
				pods := f.add(3)
				for _, p := range pods {
					p.flags = flags
				}
				if flags != nil {
					f.stale = []string{"/memory/100"}
				}
				f.start(pods...)
				f.ready(pods...)
				for i, p := range pods {
					stop(p)
					p.flags = append([]string{"mails"}, flags...)
					f.start(p)
					f.wait("readiness", func() bool {
						if err := pods[0].whyNotReady(); i == 1 && flags == nil && err != nil {
							f.Fatalf("the first pod stopped being ready: %v", err)
						}
						return p.whyNotReady() == nil
					})
				}
				f.serves("mails", false, pods...)
			})
		})
	}
}

// A pod that waits for the rollout stops being ready when it learns that the collection exists and has no quorum.
func TestRolloutMeetsExistingCollection(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.add(3)
		for _, p := range pods {
			p.flags = []string{"stock", "mails"}
		}
		f.start(pods...)
		f.ready(pods...)
		f.wait("three voters", func() bool { return pods[2].group("mails").Voters == 3 })
		stop(pods...)
		pods[0].deleteStored("mails")
		pods[1].flags = []string{"stock"}
		f.start(pods[:2]...)
		f.ready(pods[0])
		f.start(pods[2])
		f.wait("the quorum loss", func() bool { return strings.Contains(pods[0].group("mails").Reason, "no quorum") })
		f.stayOut(time.Second, "mails", pods[0])
	})
}

// A wrong secret gives a collection another group, which is no new collection.
func TestRolloutWithWrongSecretStalls(t *testing.T) {
	simulate(t, func(f *fleet) {
		pods := f.cluster()
		stop(pods[0])
		pods[0].access = []collections.Option{collections.WithSecret("a secret that the other pods lack")}
		f.start(pods[0])
		f.stayOut(30*time.Second, "stock", pods[0])
	})
}

func TestFirstPodWithCollectionIsNotReady(t *testing.T) {
	simulate(t, func(f *fleet) {
		pod := f.add(1)[0]
		f.addProgram("/memory/50") // programs are not the missing members
		f.addProgram("/memory/51")
		f.start(pod)
		f.waitFor(status.CodeTooFewMembers, "stock", pod)
		f.stayOut(30*time.Second, "stock", pod)
	})
}
