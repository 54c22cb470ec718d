package arch

import (
	"debug/elf"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// heavy is what only programs that use it should have in them. The linker leaves out what nothing reaches, and the value
// of a package's variable, a map of functions or a method called by its name can reach a whole library.
var heavy = map[string]string{
	"github.com/cockroachdb/pebble/":                       "the log store on disk",
	"github.com/fxamacker/cbor/v2.(*decoder).parseToValue": "codec.CBOR",
	"golang.org/x/text/encoding/charmap.":                  "all single-byte encodings",
	"net/http.(*Transport).roundTrip":                      "the client for HTTP, with HTTP/2",
	"github.com/mosaik-go/mosaik/collections.":             "collections",
	"github.com/golang-jwt/jwt/v5.(*Parser).":              "JSON Web Tokens",
	"github.com/libp2p/go-libp2p/p2p/host/basic.":          "libp2p's own host",
	"text/template.":                                       "templates, which keep all exported methods in the program",
}

func TestSmallProgram(t *testing.T) {
	tier.Need(t, tier.CI, "it links a program")
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("reads the file of a program for Linux")
	}
	binary := filepath.Join(t.TempDir(), "first")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, Module+"/examples/first").CombinedOutput(); err != nil {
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
	told := make(map[string]bool)
	for _, s := range symbols {
		for prefix, what := range heavy {
			if strings.HasPrefix(s.Name, prefix) && !told[prefix] {
				told[prefix] = true
				t.Errorf("examples/first has %s in it, such as %s; go build -ldflags=-dumpdep says what refers to it", what, s.Name)
			}
		}
	}
}
