//go:build linux

package howto

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

const counterArguments = `newCounter, []int64{3, -1, 300}, []struct{}{{}}`

// machineChecks holds the arguments of machinetest.Check for each state machine in a file.
var machineChecks = map[string][]string{
	"README.md": {counterArguments},
	"docs/guide/groups.md": {
		counterArguments,
		`newSessions, []login{{"ann", 3e9}, {"bob", 1e9}, {"ann", 1e9}, {"bob", 1e9}}, []string{"ann", "bob"}`,
	},
	"docs/guide/exactly-once.md": {`newAccount, []deposit{{"a", 1, 5}, {"b", 1, 7}, {"a", 1, 5}, {"a", 2, 1}}, []string{"a", "b"}`},
	"docs/reference/groups.md": {
		`func() *archive { return new(archive) }, [][]byte{{1}, make([]byte, 4<<20), {2}}, []struct{}{{}}`,
	},
	"docs/guide/change.md":  {`newBook, []quote{{"BTC", 1, "a"}, {"OIL", 2, "b"}, {"OIL", -3, "a"}}, []string{"BTC", "OIL"}`},
	"docs/start/service.md": {`newTheater, []sale{{"A1", "ann"}, {"A2", "bob"}, {"A1", "eve"}}, []string{"A1", "A2", "A3"}`},
	"examples/bank/books.go": {`newBooks, []transfer{
		{"a", 1, 0, 1, 600}, {"b", 1, 0, 2, 600}, {"a", 1, 1, 2, 5}, {"b", 2, -1, 99, 5}}, []struct{}{{}}`},
	"examples/counter/main.go": {counterArguments},
	"examples/orderbook/book.go": {`newBook, [][]input{
		{{position{1, 1}, Order{"ann", true, 10, 5}}, {position{1, 2}, Order{"bob", true, 11, 5}}},
		{{position{2, 3}, Order{"eve", false, 10, 7}}},
		{{position{2, 3}, Order{"eve", false, 10, 7}}, {position{2, 4}, Order{"eve", false, 9, 7}}},
		{{position{3, 1}, Order{"ann", true, 12, 4}}}}, []struct{}{{}}`},
	"examples/statemachine/main.go": {counterArguments},
}

// scenarios names the file in testdata that runs the code of a page on simulated nodes, in a function named scenario.
var scenarios = map[string]string{"docs/guide/change.md": "json_snapshots.go", "docs/guide/exactly-once.md": "gateway.go"}

// checkedElsewhere lists the files whose state machines have their own tests, and a page that quotes one of them.
var checkedElsewhere = []string{"examples/pricebook/book.go", "examples/database/ledger.go", "docs/guide/database.md"}

const (
	// excerptHeader precedes the declarations of a page that shows no complete program.
	excerptHeader = `package main
import ("github.com/mosaik-go/mosaik/groups"; "github.com/mosaik-go/mosaik/id")
`

	// groupsReferenceRest holds the declarations that docs/reference/groups.md omits.
	groupsReferenceRest = `import ("encoding/binary"; "io")
type archive struct { parts *groups.Parts; next uint64; tail []byte }
func (*archive) Signature() id.ID { return id.Of("archive") }
func (a *archive) Query(struct{}) *groups.Parts { return a.parts }
func (a *archive) Snapshot() (groups.View, error) {
	return groups.BytesView(append(binary.BigEndian.AppendUint64(nil, a.next), a.tail...)), nil
}
func (a *archive) Restore(r io.Reader) error {
	data, err := io.ReadAll(r)
	a.next, a.tail = binary.BigEndian.Uint64(data), data[8:]
	return err
}
`

	// groupsGuideRest holds the declarations that docs/guide/groups.md omits.
	groupsGuideRest = `import "time"
type login struct { User string; For time.Duration }
func (s *sessions) Query(user string) bool { return !s.until[user].IsZero() }
`

	gatewayImports = `import ("context"; "errors"; "time"; "github.com/mosaik-go/mosaik"; "github.com/mosaik-go/mosaik/functions")
`

	// restoreHeader precedes the Restore method of docs/guide/change.md.
	restoreHeader = `package main
import ("bytes"; "encoding/json"; "io")
`

	checkFile = `package machine
import ("testing"; "testing/synctest"; "github.com/mosaik-go/mosaik/groups/machinetest")
func Test(t *testing.T) { synctest.Test(t, func(t *testing.T) {
%s}) }
`

	checkProgram = `package main
import "testing"
%s
func main() { testing.Main(nil, []testing.InternalTest{%s}, nil, nil) }
`
)

var (
	goBlock     = regexp.MustCompile("(?s)```go\n(.*?)```")
	declaration = regexp.MustCompile(`(?m)^(?:type|func) .*(?:\}|\{\n(?s:.*?)\n\})\n`)
	applyMethod = regexp.MustCompile(`(?m)^func \(.*\) Apply\(`)
)

// TestStateMachines runs machinetest.Check on the state machines of the examples and the manual, and their scenarios. It
// compiles them as packages of one program, because linking a test for each would take much longer than the checks.
func TestStateMachines(t *testing.T) {
	overlay := make(map[string]string)
	var imports, tests string
	for file, checks := range machineChecks {
		name := strings.NewReplacer("/", "_", ".", "_", "-", "_").Replace(file)
		dir := "examples/machines/" + name
		for i, source := range machineSources(t, file) {
			overlay[fmt.Sprintf("%s/source%d.go", dir, i)] = strings.Replace(source, "package main\n", "package machine\n", 1)
		}
		var calls string
		for _, arguments := range checks {
			calls += "if err := machinetest.Check(" + arguments + "); err != nil { t.Error(err) }\n"
		}
		if source, ok := scenarios[file]; ok {
			overlay[dir+"/scenario.go"] = readSource("e2e/howto/testdata/" + source)
			calls += "scenario(t)\n"
		}
		overlay[dir+"/check.go"] = fmt.Sprintf(checkFile, calls)
		imports += fmt.Sprintf("import %s %q\n", name, "github.com/mosaik-go/mosaik/"+dir)
		tests += fmt.Sprintf("{%q, %s.Test},", file, name)
	}
	overlay["examples/machines/main.go"] = fmt.Sprintf(checkProgram, imports, tests)
	program := filepath.Join(t.TempDir(), "machines")
	if err := build.Programs(program, overlay, "./examples/machines"); err != nil {
		t.Fatal(err)
	}
	proctest.MustRun(t, exec.Command(program, "-test.timeout=1m"))
}

// machineSources returns the Go files that the state machines of a file need.
func machineSources(t *testing.T, file string) []string {
	text := readSource(file)
	switch file {
	case "README.md":
		return []string{excerptHeader + excerpts(text)}
	case "docs/guide/groups.md":
		return []string{excerptHeader + groupsGuideRest + excerpts(text)}
	case "docs/reference/groups.md":
		return []string{excerptHeader + groupsReferenceRest + excerpts(text)}
	case "docs/guide/change.md":
		return []string{changedPricebook(t)["examples/pricebook/book.go"], restoreHeader + excerpts(text)}
	case "docs/guide/exactly-once.md":
		return []string{excerptHeader + gatewayImports + excerpts(text)}
	case "docs/start/service.md":
		return programBlock.FindStringSubmatch(text)[1:]
	}
	return []string{text}
}

// excerpts returns the types and functions of those code blocks of a page that declare methods.
func excerpts(page string) (code string) {
	for _, block := range goBlock.FindAllString(page, -1) {
		if strings.Contains(block, "\nfunc (") {
			code += strings.Join(declaration.FindAllString(block, -1), "")
		}
	}
	return code
}

func readSource(file string) string {
	return string(must(os.ReadFile(filepath.Join(build.Root(), file))))
}

func TestEveryStateMachineIsChecked(t *testing.T) {
	for _, root := range []string{"README.md", "docs", "examples"} {
		err := fs.WalkDir(os.DirFS(build.Root()), root, func(file string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || slices.Contains(checkedElsewhere, file) {
				return err
			}
			if n := len(applyMethod.FindAllString(readSource(file), -1)); n > len(machineChecks[file]) {
				t.Errorf("%s has %d state machines; add them to machineChecks", file, n)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
