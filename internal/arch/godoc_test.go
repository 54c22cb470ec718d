package arch

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestDocumentationShowsNoInternals checks that public declarations do not refer to internal packages or to unexported types.
func TestDocumentationShowsNoInternals(t *testing.T) {
	t.Parallel()
	checked := 0
	for _, p := range listPackages(t) {
		rel, _ := inModule(p.Path)
		if strings.Contains("/"+rel+"/", "/internal/") || inTree(rel, "cmd") || inTree(rel, "examples") {
			continue
		}
		checked++
		for _, found := range findInternalRefs(t, filepath.Join(root, rel), p.Path) {
			t.Errorf("%s names %s", found.in, found.name)
		}
	}
	if checked < 8 {
		t.Errorf("only %d public packages were found", checked)
	}
}

type internalRef struct{ in, name string }

// findInternalRefs returns the references to internal packages and unexported types in the exported declarations of a package. It ignores
// the initial values of variables, because public errors are initialized from the engine's errors. It also ignores functional options,
// whose parameter is unexported so that programs cannot define their own, and LockHolding, which names a type of released signatures.
func findInternalRefs(t *testing.T, dir, path string) (out []internalRef) {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	var parsed []*ast.File
	type fileImport struct{ file, name string }
	hidden := make(map[fileImport]bool) // the imports of internal packages
	unexported := make(map[string]bool) // the names of types
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range f.Imports {
			if from, _ := strconv.Unquote(i.Path.Value); strings.Contains(from, "/internal/") {
				as := filepath.Base(from)
				if i.Name != nil {
					as = i.Name.Name
				}
				hidden[fileImport{name, as}] = true
			}
		}
		ast.Inspect(f, func(n ast.Node) bool {
			if s, ok := n.(*ast.TypeSpec); ok && !s.Name.IsExported() {
				unexported[s.Name.Name] = true
			}
			return true
		})
		parsed = append(parsed, f)
	}
	pkg, err := doc.NewFromFiles(fset, parsed, path)
	if err != nil {
		t.Fatal(err)
	}
	inspect := func(name string, n ast.Node) {
		ast.Inspect(n, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				if _, isOption := n.Type.(*ast.FuncType); isOption || n.Name.Name == "LockHolding" {
					return false
				}
			case *ast.Field:
				n.Names = nil // a parameter may be named like a type
			case *ast.Ident:
				if unexported[n.Name] {
					out = append(out, internalRef{pkg.Name + "." + name, n.Name})
				}
			}
			if v, ok := n.(*ast.GenDecl); ok && v.Tok == token.VAR {
				for _, s := range v.Specs {
					s.(*ast.ValueSpec).Values = nil
				}
			}
			if s, ok := n.(*ast.SelectorExpr); ok {
				if x, ok := s.X.(*ast.Ident); ok && hidden[fileImport{fset.File(x.Pos()).Name(), x.Name}] {
					out = append(out, internalRef{pkg.Name + "." + name, x.Name + "." + s.Sel.Name})
				}
			}
			return true
		})
	}
	values := func(all []*doc.Value) {
		for _, v := range all {
			inspect(v.Names[0], v.Decl)
		}
	}
	funcs := func(of string, all []*doc.Func) {
		for _, f := range all {
			inspect(of+f.Name, f.Decl.Type)
		}
	}
	values(pkg.Consts)
	values(pkg.Vars)
	funcs("", pkg.Funcs)
	for _, typ := range pkg.Types {
		inspect(typ.Name, typ.Decl)
		values(typ.Consts)
		values(typ.Vars)
		funcs("", typ.Funcs)
		funcs(typ.Name+".", typ.Methods)
	}
	return out
}
