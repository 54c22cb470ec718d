package arch

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// The files and the packages are listed once for all tests, because a listing takes up to a second.

// root is the module's root directory.
const root = "../.."

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var allFiles = sync.OnceValues(func() (paths []string, err error) {
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !d.IsDir():
			paths = append(paths, path)
		case d.Name() == ".git":
			return fs.SkipDir
		}
		return nil
	})
	return paths, err
})

// walk calls fn for each file of the module whose name has the given suffix.
func walk(t *testing.T, suffix string, fn func(path, text string)) {
	t.Helper()
	paths, err := allFiles()
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		if !strings.HasSuffix(path, suffix) {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		fn(path, string(text))
	}
}

// parse returns the syntax of a Go file without its comments, and the positions in it.
func parse(t *testing.T, path, text string) (*ast.File, *token.FileSet) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file, files
}

var allPackages = sync.OnceValues(func() (packages []Package, _ error) {
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Doc,Imports,GoFiles", Module+"/...")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, stderr.String())
	}
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p struct {
			ImportPath, Doc string
			Imports         []string
			GoFiles         []string
		}
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return packages, nil
		} else if err != nil {
			return nil, err
		}
		if len(p.GoFiles) > 0 {
			packages = append(packages, Package{p.ImportPath, p.Doc, p.Imports})
		}
	}
})

// listPackages returns the packages of the module that have Go files. The caller must not modify them.
func listPackages(t *testing.T) []Package {
	t.Helper()
	packages, err := allPackages()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	return packages
}
