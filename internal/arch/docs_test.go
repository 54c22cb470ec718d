package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestWorkflowRunsAllLongParts checks that the scheduled workflow has a job for each part of .ci/long.
func TestWorkflowRunsAllLongParts(t *testing.T) {
	t.Parallel()
	_, matrix, _ := strings.Cut(readFile(t, ".github/workflows/ci.yml"), "part: [")
	matrix, _, _ = strings.Cut(matrix, "]")
	var parts []string
	for _, m := range regexp.MustCompile(`(?m)^part_(\w+)\(\)`).FindAllStringSubmatch(readFile(t, ".ci/long"), -1) {
		parts = append(parts, m[1])
	}
	if want := strings.Join(parts, ", "); matrix != want {
		t.Errorf("the workflow runs the parts [%s], want [%s]", matrix, want)
	}
}

// TestREADMETestsAllPublicPackages checks that the README's test command names each public package.
func TestREADMETestsAllPublicPackages(t *testing.T) {
	t.Parallel()
	patterns := strings.Fields(regexp.MustCompile(`(?m)^go test .*`).FindString(readFile(t, "README.md")))
	private := regexp.MustCompile(`/(internal|cmd|deploy|examples)(/|$)`) // these have no API for programs
	for _, p := range listPackages(t) {
		dir := strings.Replace(p.Path, "github.com/mosaik-go/mosaik", ".", 1)
		matches := func(pattern string) bool {
			parent, recursive := strings.CutSuffix(pattern, "...")
			return pattern == dir || (recursive && strings.HasPrefix(dir+"/", parent))
		}
		if !private.MatchString(dir) && !slices.ContainsFunc(patterns, matches) {
			t.Errorf("the README's test command omits %s", dir)
		}
	}
}

// TestLayerDiagramNamesExistingPackages checks the package names in docs/pictures/layers.svg.
func TestLayerDiagramNamesExistingPackages(t *testing.T) {
	t.Parallel()
	var packages []string
	for _, p := range listPackages(t) {
		packages = append(packages, strings.Replace(p.Path, "github.com/mosaik-go", "", 1))
	}
	named := diagramPackage.FindAllStringSubmatch(readFile(t, "docs/pictures/layers.svg"), -1)
	if len(named) < 10 {
		t.Fatalf("only %d packages are named", len(named))
	}
	for _, m := range named {
		suffix := "/" + m[2]
		if m[1] == "part" {
			suffix = "/internal" + suffix
		}
		if !slices.ContainsFunc(packages, func(p string) bool { return strings.HasSuffix(p, suffix) }) {
			t.Errorf("package %s does not exist", m[2])
		}
	}
}

// TestDependenciesAreExplained checks that each direct dependency in go.mod has a comment that states its purpose.
func TestDependenciesAreExplained(t *testing.T) {
	t.Parallel()
	direct := 0
	for line := range strings.Lines(readFile(t, "go.mod")) {
		if !strings.HasPrefix(line, "\t") || strings.Contains(line, "// indirect") {
			continue
		}
		direct++
		if _, reason, _ := strings.Cut(line, " // "); len(strings.Fields(reason)) < 2 {
			t.Errorf("go.mod does not explain this dependency: %s", strings.TrimSpace(line))
		}
	}
	if direct < 10 {
		t.Fatalf("only %d requirements in go.mod", direct)
	}
}

// TestNamedTestsExist checks that the tests that the documentation mentions exist.
func TestNamedTestsExist(t *testing.T) {
	t.Parallel()
	tests := make(map[string]bool)
	walk(t, "_test.go", func(_, text string) {
		for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
			tests[m[1]] = true
		}
	})
	named := 0
	walk(t, ".md", func(path, text string) {
		for _, name := range testName.FindAllString(fenced.ReplaceAllString(text, ""), -1) {
			named++
			if !tests[name] {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	})
	if named == 0 {
		t.Error("the documentation mentions no tests")
	}
}

// TestREADMEShowsExample checks that the README's program is identical to the example, from the package clause on.
func TestREADMEShowsExample(t *testing.T) {
	t.Parallel()
	const page, program = "README.md", "examples/visits/main.go"
	_, code, _ := strings.Cut(readFile(t, program), "\npackage main")
	if !strings.Contains(readFile(t, page), "```go\npackage main"+code+"```\n") {
		t.Errorf("%s does not show the program in %s", page, program)
	}
}

// TestGuideShowsRestartTest checks that the lines of the guide's excerpt occur in its test, in the same order.
func TestGuideShowsRestartTest(t *testing.T) {
	t.Parallel()
	const page, test = "docs/guide/testing.md", "groups/logstore/pebble/restart_test.go"
	_, section, found := strings.Cut(readFile(t, page), test)
	if !found {
		t.Fatalf("%s does not link to %s", page, test)
	}
	_, excerpt, _ := strings.Cut(section, "```go\n")
	excerpt, _, _ = strings.Cut(excerpt, "```")
	rest := readFile(t, test)
	for line := range strings.Lines(excerpt) {
		_, rest, found = strings.Cut(rest, line)
		if !found {
			t.Fatalf("%s shows %q, which %s lacks", page, line, test)
		}
	}
}

// TestGuideShowsDatabaseExample checks that the lines of each excerpt occur, in the same order, in the file that the line
// before it links to. "..." stands for omitted lines.
func TestGuideShowsDatabaseExample(t *testing.T) {
	t.Parallel()
	const page = "docs/guide/database.md"
	excerpts := regexp.MustCompile("(?s)\\(\\.\\./\\.\\./(examples/database/\\w+\\.go)\\)[^\n]*\n\n```go\n(.*?)```")
	text := readFile(t, page)
	matches := excerpts.FindAllStringSubmatch(text, -1)
	if len(matches) == 0 || len(matches) != strings.Count(text, "```go\n") {
		t.Fatalf("in %s, the line before each excerpt must link to its file", page)
	}
	for _, m := range matches {
		rest, found := readFile(t, m[1]), false
		for line := range strings.Lines(m[2]) {
			if strings.TrimSpace(line) == "..." {
				continue
			}
			_, rest, found = strings.Cut(rest, line)
			if !found {
				t.Fatalf("%s shows %q, which %s lacks", page, line, m[1])
			}
		}
	}
}

// TestExamplesHandleSIGTERM checks that an example that stops gracefully on an interrupt also does so in a deployment.
func TestExamplesHandleSIGTERM(t *testing.T) {
	t.Parallel()
	walk(t, "main.go", func(path, text string) {
		if strings.HasPrefix(path, filepath.Join(root, "examples")) && strings.Contains(text, "os.Interrupt") && !strings.Contains(text, "syscall.SIGTERM") {
			t.Errorf("%s does not handle SIGTERM", path)
		}
	})
}

// TestExamplesAvoidDefaultServeMux checks the manual, the package comments and the programs. A dependency imports expvar,
// which publishes the command line on http.DefaultServeMux.
func TestExamplesAvoidDefaultServeMux(t *testing.T) {
	t.Parallel()
	defaultMux := regexp.MustCompile(`\bhttp\.(Handle(Func)?\(|(ListenAnd)?Serve(TLS)?\(.*, nil\))`)
	for _, suffix := range []string{".md", "doc.go", "main.go", "example_test.go"} {
		walk(t, suffix, func(path, text string) {
			if call := defaultMux.FindString(text); call != "" {
				t.Errorf("%s uses http.DefaultServeMux: %s", path, call)
			}
		})
	}
}

// TestExamplesAreListed checks that the index of the examples links to each of them.
func TestExamplesAreListed(t *testing.T) {
	t.Parallel()
	entries, err := os.ReadDir(filepath.Join(root, "examples"))
	if err != nil {
		t.Fatal(err)
	}
	index := readFile(t, "examples/README.md")
	for _, e := range entries {
		if e.IsDir() && !strings.Contains(index, "]("+e.Name()+"/main.go)") {
			t.Errorf("examples/README.md does not list %s", e.Name())
		}
	}
}

// TestREADMEQuotesPerformancePage checks each row of the README's table of ratios against docs/reference/performance.md.
func TestREADMEQuotesPerformancePage(t *testing.T) {
	t.Parallel()
	rows := regexp.MustCompile(`(?m)^\| (\d+), (in memory|on disk) \| (\S+) \| (\S+) (\| .*)$`).FindAllStringSubmatch(readFile(t, "README.md"), -1)
	if len(rows) == 0 {
		t.Fatal("the README has no ratios")
	}
	for _, m := range rows {
		callers, storage, rate, hashicorp, others := m[1], m[2], m[3], m[4], m[5]
		_, table, _ := strings.Cut(readFile(t, "docs/reference/performance.md"), "| commands "+storage+",")
		_, row, _ := strings.Cut(table, " "+callers+" | ")
		row, _, _ = strings.Cut(row, "\n")
		row = regexp.MustCompile(`([^|]*\|){2}$`).ReplaceAllString(row, "") // the README omits the floor and the CPU time
		if !strings.HasPrefix(row, rate+" (") || !strings.Contains(row, ") | "+hashicorp+" |") || !strings.HasSuffix(row, others) {
			t.Errorf("the README has %q, but docs/reference/performance.md has %q", m[0], row)
		}
	}
}

var (
	diagramPackage = regexp.MustCompile(`class="[a-z]+ (pkg|part)"[^>]*>([^<]+)<`)
	testFunc       = regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz|Example)\w+)\(`)
	testName       = regexp.MustCompile(`\b(?:Test|Benchmark|Fuzz)[A-Z]\w*`)

	link          = regexp.MustCompile(`\]\(([^)]+)\)`)
	fenced        = regexp.MustCompile("(?s)\n *```.*?\n *```")
	inline        = regexp.MustCompile("`[^`\n]*`")
	heading       = regexp.MustCompile(`(?m)^#+ (.+)$`)
	nonAnchorChar = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// TestPagesAreReachable checks that every page can be reached by links from the README.
func TestPagesAreReachable(t *testing.T) {
	t.Parallel()
	reached := make(map[string]bool)
	for next := []string{filepath.Join(root, "README.md")}; len(next) > 0; {
		page := next[0]
		next = next[1:]
		if reached[page] || filepath.Ext(page) != ".md" {
			continue
		}
		reached[page] = true
		for _, target := range links(page, readFile(t, strings.TrimPrefix(filepath.ToSlash(page), root+"/"))) {
			file, _, _ := strings.Cut(target, "#")
			next = append(next, file)
		}
	}
	walk(t, ".md", func(path, _ string) {
		if !reached[path] {
			t.Errorf("%s is not reachable from the README", path)
		}
	})
}

// TestLinksResolve checks that the files and headings that the documentation links to exist.
func TestLinksResolve(t *testing.T) {
	t.Parallel()
	checked := 0
	headings := make(map[string]map[string]bool)
	walk(t, ".md", func(path, page string) { headings[path] = anchors(page) })
	walk(t, ".md", func(path, page string) {
		for _, l := range links(path, page) {
			checked++
			target, anchor, _ := strings.Cut(l, "#")
			if info, err := os.Stat(target); err != nil || info.IsDir() {
				t.Errorf("%s: %s is not a file", path, target)
			} else if anchor != "" && !headings[target][anchor] {
				t.Errorf("%s: %s has no heading #%s", path, target, anchor)
			}
		}
	})
	if checked < 20 {
		t.Errorf("only %d links were found", checked)
	}
}

// links returns the targets of a page's links as paths with anchors. It omits external URLs.
func links(path, page string) (out []string) {
	prose := inline.ReplaceAllString(fenced.ReplaceAllString(page, ""), "")
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		switch {
		case strings.Contains(m[1], "://"):
		case strings.HasPrefix(m[1], "#"):
			out = append(out, path+m[1])
		default:
			out = append(out, filepath.Join(filepath.Dir(path), m[1]))
		}
	}
	return out
}

// anchors returns the anchors of a page's headings.
func anchors(page string) map[string]bool {
	out := make(map[string]bool)
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		out[strings.ReplaceAll(nonAnchorChar.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")] = true
	}
	return out
}

// TestSourcesNameExistingPages checks the pages and headings that comments, help texts, error messages, stores, clients and
// alerts refer to. Alerts name a page as "Manual: " and its path under docs.
func TestSourcesNameExistingPages(t *testing.T) {
	t.Parallel()
	page := regexp.MustCompile(`\b(?:docs/|Manual: (?:docs/)?)([\w/-]+\.md)\b(?:#([\w-]+))?`)
	named := 0
	for _, suffix := range []string{".go", ".py", ".mjs", ".js", ".ts", ".mts", ".html", ".json", ".yml", ".yaml", ".service", ".timer"} {
		walk(t, suffix, func(path, text string) {
			mayNamePage := strings.Contains(text, ".md") // much faster than the pattern
			if !mayNamePage || strings.Contains(path, "node_modules") {
				return
			}
			for _, m := range page.FindAllStringSubmatch(text, -1) {
				named++
				target, err := os.ReadFile(filepath.Join(root, "docs", m[1]))
				if err != nil || m[2] != "" && !anchors(string(target))[m[2]] {
					t.Errorf("%s names %s, which does not exist", path, m[0])
				}
			}
		})
	}
	if named < 20 {
		t.Errorf("only %d pages are named", named)
	}
}
