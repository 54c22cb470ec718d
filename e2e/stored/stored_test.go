package stored

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A section is an open group or collection, or several that belong together.
type section struct {
	// text returns the contents in the notation of the release's text file.
	text func() string
	// write changes the contents. It also checks the state that text cannot show, such as leases and used sequence numbers.
	write func()
}

// An opener opens the section with a name. Its options must not repeat the settings that the store has.
type opener func(n *node, name string) section

// inSnapshot ends the name of a section whose writes precede a snapshot. It has the same opener as the section without the suffix,
// whose writes are replayed from the log.
const inSnapshot = " in a snapshot"

// archives has the openers of the archives that contain one node.
var archives = map[string]map[string]opener{
	"v0.2":  format2,
	"v0.3":  format3,
	"v0.4":  format4,
	"v0.7":  format6,
	"v0.8":  format7,
	"v0.9":  format8,
	"v0.14": {"declined": declinedWrites},
	"v0.15": format9,
}

// readTexts returns the contents of an archive's sections by name, as the release has printed them.
func readTexts(archive string) map[string]string {
	texts := make(map[string]string)
	file := "\n" + string(must(os.ReadFile(filepath.Join("testdata", archive+".txt"))))
	for _, text := range strings.Split(file, "\n== ")[1:] {
		name, contents, _ := strings.Cut(text, "\n")
		texts[name] = contents
	}
	return texts
}

// compare opens each section of want, compares its contents, and then calls next unless it is nil.
func (n *node) compare(stage string, openers map[string]opener, want map[string]string, next func(name string, s section)) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		try(n.t, stage+": "+name, func() {
			open := openers[strings.TrimSuffix(name, inSnapshot)]
			equal("the section has an opener", open != nil, true)
			s := open(n, name)
			equalLines(s.text(), want[name])
			if next != nil {
				next(name, s)
			}
		})
	}
}

// TestStores checks that a store has the contents that its release has printed, also after a restart, and that further writes
// survive another restart.
func TestStores(t *testing.T) {
	tier.Need(t, tier.CI, "it unpacks and replays large stores")
	t.Parallel()
	for archive, openers := range archives {
		t.Run(archive, func(t *testing.T) {
			withCluster(t, archive, func(c *cluster) {
				released, written := readTexts(archive), make(map[string]string)
				c.start().compare("first start", openers, released, nil)
				c.stop()
				c.start().compare("second start", openers, released, func(name string, s section) {
					s.write()
					written[name] = s.text()
				})
				c.stop()
				c.start().compare("after writes", openers, written, nil)
			})
		})
	}
}
