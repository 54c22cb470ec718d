package diagnose

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/status"
)

const moduleRoot = "../../.."

// declaredCodes returns the codes of package status by the names of their constants.
func declaredCodes(t *testing.T) map[string]status.Code {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), moduleRoot+"/status/code.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	codes := make(map[string]status.Code)
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.ValueSpec); ok {
			value, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
			if err != nil {
				t.Fatal(err)
			}
			codes[spec.Names[0].Name] = status.Code(value)
		}
	}
	return codes
}

func TestEveryCodeHasAdvice(t *testing.T) {
	t.Parallel()
	codes := declaredCodes(t)
	valid := regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`) // Function.RefusalCodes separates codes by spaces.
	for name, code := range codes {
		if !valid.MatchString(string(code)) {
			t.Errorf("%s is %q, want lowercase words joined by hyphens", name, code)
		}
		if a := advice[code]; !strings.HasSuffix(a.Action, ".") {
			t.Errorf("%s has the advice %q, want a sentence", name, a.Action)
		}
	}
	if len(advice) != len(codes) {
		t.Errorf("there are %d codes and %d entries of advice", len(codes), len(advice))
	}
}

// Every code is set by some component, and no component adds a note to a status without its code.
func TestCodesAreSetAtTheSource(t *testing.T) {
	t.Parallel()
	unused := declaredCodes(t)
	use := regexp.MustCompile(`\b(status\.)?(Code[A-Z]\w*)`)
	bareNote := regexp.MustCompile(`\w\.Notes = append\(`)
	err := filepath.WalkDir(moduleRoot, func(path string, d fs.DirEntry, err error) error {
		path = filepath.ToSlash(path)
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "diagnose" || d.Name() == ".git" || d.Name() == "e2e"):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, "status/code.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		inStatus := strings.HasPrefix(path, moduleRoot+"/status/")
		for _, m := range use.FindAllStringSubmatch(string(source), -1) {
			if m[1] != "" || inStatus {
				delete(unused, m[2])
			}
		}
		if strings.Contains(string(source), "*status.Node)") && bareNote.Match(source) {
			t.Errorf("%s appends a note without a code; use reason.AddNote", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range unused {
		t.Errorf("no component sets %s", name)
	}
}

func TestUnknownCodeGetsGeneralAdvice(t *testing.T) {
	t.Parallel()
	const code = "added-by-a-later-release"
	want := `Check the log of the node. Run "mosaik doctor 'bob'\''s shop'" on the affected hosts to check the connection.`
	if got := For(code).Text("bob's shop"); got != want {
		t.Errorf("advice = %s, want %s", got, want)
	}
	if got := ForNote(code); got.Kind != OtherKind || got.Level != Info {
		t.Errorf("note = %+v, want the kind %q and the level %q", got, OtherKind, Info)
	}
}
