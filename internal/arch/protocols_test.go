package arch

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

var protocolName = regexp.MustCompile(`(?m)^\s*(?:const )?\w*[pP]rotocol\w*\s*=\s*"([a-z/-]+/[0-9]+)"`)

// TestProtocolsAreListed checks that transport.Protocols lists exactly the protocols in the source code, so that adding
// or renaming a protocol forces an increase of the advertised version.
func TestProtocolsAreListed(t *testing.T) {
	t.Parallel()
	found := make(map[string]bool)
	walk(t, ".go", func(path, text string) {
		if strings.HasSuffix(path, "_test.go") || !strings.Contains(text, "rotocol") {
			return
		}
		for _, m := range protocolName.FindAllStringSubmatch(text, -1) {
			found[m[1]] = true
		}
	})
	delete(found, "mosaik/1") // appears in peer entries, but is not a stream protocol
	listed := slices.Sorted(maps.Keys(transport.Protocols))
	if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, listed) {
		t.Errorf("the source defines the protocols %v, but transport.Protocols lists %v; see transport.Versions", got, listed)
	}
	for name, since := range transport.Protocols {
		if since < 1 || since > transport.SupportedVersions.Max {
			t.Errorf("%s was introduced in version %d, but the latest version is %d", name, since, transport.SupportedVersions.Max)
		}
	}
}
