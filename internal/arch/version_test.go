package arch

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

var releaseRow = regexp.MustCompile("(?m)^\\| (v[\\d.]+) \\| `\\w+` \\| (\\d+) \\|")

// TestProtocolVersion checks that peers can tell this source code from the previous release, whatever has changed on the wire,
// and that the two work together. The error for a refused peer must name the oldest release that is admitted.
func TestProtocolVersion(t *testing.T) {
	t.Parallel()
	supported, previous, oldest := transport.SupportedVersions, 0, ""
	for _, row := range releaseRow.FindAllStringSubmatch(readFile(t, "docs/reference/compatibility.md"), -1) {
		previous, _ = strconv.Atoi(row[2])
		if oldest == "" && previous >= int(supported.Min) {
			oldest = row[1]
		}
	}
	if int(supported.Max) <= previous || int(supported.Min) > previous {
		t.Errorf("this source code supports %v, but the previous release has version %d; see transport.Versions", supported, previous)
	}
	if _, err := supported.Negotiate(transport.Versions{Min: 1, Max: supported.Min - 1}); !strings.Contains(err.Detail, "before "+oldest+" ") {
		t.Errorf("the error does not name %s: %s", oldest, err.Detail)
	}
}
