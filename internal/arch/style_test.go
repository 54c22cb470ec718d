package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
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
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if s, ok := node.(*ast.IfStmt); ok && hidesSideEffect(s) {
				t.Errorf("%s: move the statement out of the if header", files.Position(s.Pos()))
			}
		}
	})
}
