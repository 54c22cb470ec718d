package arch

import (
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/transport"
)

var protocolName = regexp.MustCompile(`(?m)^\s*(?:const )?\w*[pP]rotocol\w*\s*=\s*"([a-z/-]+/[0-9]+)"`)

// The list of protocols has those that the source names, so that a new or renamed one raises the version that nodes tell
// each other.
func TestProtocolsAreListed(t *testing.T) {
	t.Parallel()
	found := make(map[string]bool)
	root := filepath.Join("..", "..")
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		rel, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		for _, m := range protocolName.FindAllStringSubmatch(readPage(t, filepath.ToSlash(rel)), -1) {
			found[m[1]] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	delete(found, "mosaik/1") // in entries, and no protocol of streams
	listed := slices.Sorted(maps.Keys(transport.Protocols))
	if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, listed) {
		t.Errorf("the source has the protocols %v, transport.Protocols has %v: see transport.Versions", got, listed)
	}
	for name, since := range transport.Protocols {
		if since < 1 || since > transport.SupportedVersions.Max {
			t.Errorf("%s came with version %d, and the latest is %d", name, since, transport.SupportedVersions.Max)
		}
	}
}
