package browser

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/status"
)

// addStorage gives each node a store. The store of node 1 is full, and the stores of nodes 2 and 3 have found damage. Only
// the last member of the first group knows of a backup.
func (f *fakeNetwork) addStorage() {
	for i := range f.nodes {
		store := status.Store{Dir: "/var/lib/" + markup, SizeBytes: 100 << 30, FreeBytes: 60 << 30, ReserveBytes: 1 << 30, Verified: f.at.Add(-time.Hour)}
		switch i {
		case 1:
			store.FreeBytes, store.Full = 512<<20, true
		case 2:
			store.Damaged, store.DamageFound = 1, 3
			f.nodes[i].Groups[0].LastBackup = f.at.Add(-26 * time.Hour)
		case 3:
			store.DamageFound = 2
		}
		f.nodes[i].Stores = []status.Store{store}
	}
}

func TestPageShowsStorage(t *testing.T) {
	page := openBrowser(t).open(serveFakeNetwork(t, 60).URL)
	page.shows(`host-001/orders\s+512.0 MiB of 100.0 GiB, below the reserve\s+none found\s+problem\s+host-002/orders.*\s1 file not repaired\s+warning\s+host-003/orders.*\s2 files found and repaired`)
	page.shows(`Last backup: 1d 2h ago\. 19 groups without a backup`)
	page.eval(`document.querySelector("[aria-label=Storage]").scrollIntoView({ block: "center" })`, nil)
	page.photograph("storage")
	page.eval(`document.querySelector("[aria-label=Storage] tbody a").click()`, nil)
	page.shows(`Directory\s+/var/lib/<img[^]*Reserve\s+1.0 GiB[^]*Verified\s+1h`)
	page.photograph("storage-node")
	page.expectClean()
}
