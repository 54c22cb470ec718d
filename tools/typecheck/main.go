// Command typecheck reports the code and the tests of a module that do not compile for other systems:
//
//	go run -C tools ./typecheck .. windows/amd64 darwin/arm64
//
// It takes seconds where go vet takes minutes with an empty build cache, because it compiles nothing and checks only
// the declarations of dependencies. It disables cgo, and does not detect errors of the assembler or the linker.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: typecheck DIRECTORY OS/ARCH...")
		os.Exit(2)
	}
	debug.SetGCPercent(400) // Most allocations stay live until the exit.
	c, code := newChecker(os.Args[1]), 0
	for _, system := range os.Args[2:] {
		problems, err := c.check(system)
		if err != nil {
			problems = append(problems, err.Error())
		}
		for _, problem := range problems {
			fmt.Fprintf(os.Stderr, "%s: %s\n", system, problem)
			code = 1
		}
	}
	os.Exit(code)
}

// listedPackage is a package as go list describes it.
type listedPackage struct {
	ImportPath string // has the suffix " [p.test]" if the package is compiled for the tests of p
	DepOnly    bool
	Dir        string
	GoFiles    []string
	ImportMap  map[string]string // from the paths in the source to ImportPath, where they differ
}

// list returns the packages of the module in dir, their tests and their dependencies. Each package follows its imports.
func list(dir, goos, goarch string) ([]listedPackage, error) {
	cmd := exec.Command("go", "list", "-C", dir, "-deps", "-test", "-json=ImportPath,DepOnly,Dir,GoFiles,ImportMap", "./...")
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("go list: %s", bytes.TrimSpace(exit.Stderr))
	} else if err != nil {
		return nil, err
	}
	var packages []listedPackage
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		if p.DepOnly || !strings.HasSuffix(p.ImportPath, ".test") { // The generated main packages need no check.
			packages = append(packages, p)
		}
	}
	return packages, nil
}

// checker checks one module. It parses each file once for all systems, and is not safe for concurrent use.
type checker struct {
	dir   string
	fset  *token.FileSet
	files map[string]*ast.File // by path
}

func newChecker(dir string) *checker {
	return &checker{dir, token.NewFileSet(), make(map[string]*ast.File)}
}

// check returns the sorted type errors for a system, which has the form OS/ARCH. It returns an error if it cannot list
// or parse the packages.
func (c *checker) check(system string) ([]string, error) {
	goos, goarch, _ := strings.Cut(system, "/")
	packages, err := list(c.dir, goos, goarch)
	if err != nil {
		return nil, err
	}
	var problems []string
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for _, p := range packages {
		if checked[p.ImportPath] != nil {
			continue
		}
		files, err := c.parse(p)
		if err != nil {
			return nil, err
		}
		config := types.Config{
			Importer:         importer{checked, p.ImportMap},
			Sizes:            types.SizesFor("gc", goarch),
			IgnoreFuncBodies: p.DepOnly,
			Error:            func(err error) { problems = append(problems, err.Error()) },
		}
		path, _, _ := strings.Cut(p.ImportPath, " ")
		checked[p.ImportPath], _ = config.Check(path, c.fset, files, nil) // config.Error receives all errors.
	}
	slices.Sort(problems)
	return slices.Compact(problems), nil // A package is checked both with and without its tests.
}

func (c *checker) parse(p listedPackage) (files []*ast.File, err error) {
	for _, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		if c.files[path] == nil {
			file, err := parser.ParseFile(c.fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			c.files[path] = file
		}
		files = append(files, c.files[path])
	}
	return files, nil
}

// importer resolves the imports of one package.
type importer struct {
	checked map[string]*types.Package // by ImportPath
	renamed map[string]string         // the package's ImportMap
}

func (i importer) Import(path string) (*types.Package, error) {
	if listed, ok := i.renamed[path]; ok {
		path = listed
	}
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return nil, errors.New("not listed")
}
