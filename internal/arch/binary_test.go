package arch

import (
	"bytes"
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// optionalSymbols maps symbol prefixes to features that should be linked only into programs that use them. The linker
// drops unreachable code, but a package-level variable, a map of functions or a method call by reflection can keep a
// whole library reachable.
var optionalSymbols = map[string]string{
	"github.com/cockroachdb/pebble/":                       "the log store on disk",
	"github.com/fxamacker/cbor/v2.(*decoder).parseToValue": "codec.CBOR",
	"golang.org/x/text/encoding/charmap.":                  "all single-byte encodings",
	"net/http.(*Transport).roundTrip":                      "the HTTP client, including HTTP/2",
	"github.com/mosaik-go/mosaik/collections.":             "collections",
	"github.com/golang-jwt/jwt/v5.(*Parser).":              "JSON Web Tokens",
	"github.com/libp2p/go-libp2p/p2p/host/basic.":          "libp2p's own host",
	"text/template.": "templates, which keep all exported methods in the program",
}

func TestMinimalProgramOmitsOptionalCode(t *testing.T) {
	tier.Need(t, tier.CI, "it links a program")
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the test reads an ELF binary")
	}
	binary := filepath.Join(t.TempDir(), "statemachine")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, Module+"/examples/statemachine").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	f, err := elf.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	symbols, err := f.Symbols()
	if err != nil {
		t.Fatal(err)
	}
	reported := make(map[string]bool)
	for _, s := range symbols {
		for prefix, what := range optionalSymbols {
			if strings.HasPrefix(s.Name, prefix) && !reported[prefix] {
				reported[prefix] = true
				t.Errorf("examples/statemachine links %s, such as %s; go build -ldflags=-dumpdep shows what refers to it", what, s.Name)
			}
		}
	}
}

// Each package that can reach the types of a replica compiles its B-trees again, which takes about four seconds. The comment in
// collections/core.go explains what makes that happen. Package web uses every kind of handle.
func TestHandlesDoNotExposeReplicas(t *testing.T) {
	tier.Need(t, tier.CI, "it compiles a large package")
	t.Parallel()
	format := "{{.ImportPath}} {{.Export}}"
	listing, err := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", format, Module+"/web", Module+"/collections/...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(listing)) {
		path, archive, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, _ := strings.CutPrefix(path, Module+"/collections/internal/")
		if name == "replica" || name == "member" {
			continue
		}
		content, err := os.ReadFile(archive)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(content, []byte("github.com/tidwall/btree.(*Map[")) {
			t.Errorf("%s instantiates btree.Map, so a name that it uses refers to the replica's types", path)
		}
	}
}
