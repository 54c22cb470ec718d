package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// hidesSideEffect reports whether the header of an if statement does more than declare variables or check an error.
func hidesSideEffect(s *ast.IfStmt) bool {
	a, ok := s.Init.(*ast.AssignStmt)
	if !ok || a.Tok == token.DEFINE {
		return s.Init != nil && !ok
	}
	_, isCall := a.Rhs[0].(*ast.CallExpr)
	last := types.ExprString(a.Lhs[len(a.Lhs)-1])
	checksError := strings.HasSuffix(strings.ToLower(last), "err") && strings.Contains(types.ExprString(s.Cond), last)
	return len(a.Rhs) > 1 || !isCall || !checksError
}

func TestIfHeadersHideNoSideEffects(t *testing.T) {
	t.Parallel()
	walk(t, ".go", func(path, text string) {
		file, files := parse(t, path, text)
		for node := range ast.Preorder(file) {
			if s, ok := node.(*ast.IfStmt); ok && hidesSideEffect(s) {
				t.Errorf("%s: move the statement out of the if header", files.Position(s.Pos()))
			}
		}
	})
}

// Only package panics recovers, and its callers do not discard what it has recovered.
func TestPanicsAreGuardedInOnePackage(t *testing.T) {
	t.Parallel()
	calls := func(e ast.Expr, names ...string) bool {
		call, ok := e.(*ast.CallExpr)
		return ok && slices.Contains(names, types.ExprString(call.Fun))
	}
	walk(t, ".go", func(path, text string) {
		if strings.HasSuffix(path, "_test.go") || filepath.Base(filepath.Dir(path)) == "panics" {
			return
		}
		if !strings.Contains(text, "recover") && !strings.Contains(text, "panics.") {
			return // parsing is much slower than searching
		}
		file, files := parse(t, path, text)
		for node := range ast.Preorder(file) {
			var discarded ast.Expr
			switch n := node.(type) {
			case *ast.CallExpr:
				if calls(n, "recover") {
					t.Errorf("%s: use package panics instead of recover", files.Position(n.Pos()))
				}
			case *ast.ExprStmt:
				discarded = n.X
			case *ast.GoStmt:
				discarded = n.Call
			case *ast.DeferStmt:
				discarded = n.Call
			case *ast.AssignStmt:
				if types.ExprString(n.Lhs[0]) == "_" {
					discarded = n.Rhs[0]
				}
			}
			if calls(discarded, "panics.Catch", "panics.Isolate") {
				t.Errorf("%s: log or return the panic", files.Position(node.Pos()))
			}
		}
	})
}

// replicatedPackages hold the code on whose results all members must agree.
var replicatedPackages = []string{
	"collections/internal/list", "collections/internal/member", "collections/internal/replica",
	"groups/internal/calls", "groups/internal/clock", "groups/internal/core",
	"groups/internal/genesis", "groups/internal/member", "groups/internal/recovery",
}

func TestReplicatedCodeHasPlainStatements(t *testing.T) {
	t.Parallel()
	isAnd := func(e ast.Expr) bool {
		b, ok := e.(*ast.BinaryExpr)
		return ok && b.Op == token.LAND
	}
	for _, dir := range replicatedPackages {
		walkSources(t, dir, func(path, text string) {
			file, files := parse(t, path, text)
			for node := range ast.Preorder(file) {
				if a, ok := node.(*ast.AssignStmt); ok && len(a.Rhs) > 2 {
					t.Errorf("%s: assign at most two expressions in one statement", files.Position(a.Pos()))
				}
				if b, ok := node.(*ast.BinaryExpr); ok && b.Op == token.LOR && (isAnd(b.X) || isAnd(b.Y)) {
					t.Errorf("%s: put parentheses around && inside ||", files.Position(b.Pos()))
				}
			}
		})
	}
}

// A command that bypasses member.propose would miss the checks of the format and the quota.
func TestCollectionsProposeInOneFile(t *testing.T) {
	t.Parallel()
	proposes := regexp.MustCompile(`\bgroup\.(Execute|Feed)`)
	var found []string
	walkSources(t, "collections/internal/member", func(path, text string) {
		if proposes.MatchString(text) {
			found = append(found, filepath.Base(path))
		}
	})
	if !slices.Equal(found, []string{"propose.go"}) {
		t.Errorf("%v pass commands to the group, want only propose.go", found)
	}
}

// A file that is written without a sync may be empty after a power loss. That is harmless only for these packages, whose files a
// restart replaces.
func TestFilesAreSynced(t *testing.T) {
	t.Parallel()
	exempt := []string{"examples/database", "internal/net/rendezvous/local"}
	skipsSync := regexp.MustCompile(`[^.]NoSync:|\.NoSync = |\bpebble\.NoSync\b`)
	walk(t, ".go", func(path, text string) {
		dir := strings.TrimPrefix(filepath.ToSlash(filepath.Dir(path)), root+"/")
		isExempt := strings.HasSuffix(path, "_test.go") || slices.Contains(exempt, dir)
		if !isExempt && strings.Contains(text, "NoSync") && skipsSync.MatchString(text) {
			t.Errorf("%s writes without a sync", path)
		}
	})
}

// walkSources calls fn with the Go files of one package, except for its tests.
func walkSources(t *testing.T, dir string, fn func(path, text string)) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s has no Go files: %v", dir, err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		fn(path, string(text))
	}
}
