package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSingleFileIsCurrent(t *testing.T) {
	want, err := bundle(os.DirFS("../../clients"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../../clients/mosaik.py"); err != nil || string(got) != want {
		t.Errorf("web/clients/mosaik.py differs from its sources (%v): run go generate ./web", err)
	}
}

// In Python, the second declaration would silently replace the first.
func TestDuplicateNameIsRejected(t *testing.T) {
	_, err := bundle(fstest.MapFS{
		"python/mosaik/__init__.py": {Data: []byte("from ._a import f\nfrom ._b import g\n")},
		"python/mosaik/_a.py":       {Data: []byte("_LIMIT = 1\n")},
		"python/mosaik/_b.py":       {Data: []byte("def _LIMIT[T](x: T) -> T: ...\n")},
	})
	if err == nil || !strings.Contains(err.Error(), "both declare _LIMIT") {
		t.Errorf("got %v, want an error about _LIMIT", err)
	}
}

func TestImportCycleIsRejected(t *testing.T) {
	for source, want := range map[string]string{
		"from ._a import f\n":                        "import cycle: _a -> _b -> _a",
		"if TYPE_CHECKING:\n    from ._a import f\n": "unsupported import",
		"def g():\n    from ._a import f\n":          "unsupported import",
		"from . import _a\n":                         "unsupported import",
		"from mosaik._a import f\n":                  "unsupported import",
		"import mosaik._a\n":                         "unsupported import",
	} {
		_, err := bundle(fstest.MapFS{
			"python/mosaik/__init__.py": {Data: []byte("from ._a import f\n")},
			"python/mosaik/_a.py":       {Data: []byte("from ._b import g\n")},
			"python/mosaik/_b.py":       {Data: []byte(source)},
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", source, err, want)
		}
	}
}
