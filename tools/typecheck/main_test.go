package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestReportsErrorsOfEachSystem(t *testing.T) {
	module := fstest.MapFS{}
	for name, source := range map[string]string{
		"go.mod":           "module m\ngo 1.27",
		"a/a.go":           "package a\nfunc size() int { return 1 << 40 }",
		"a/a_linux.go":     "package a\nfunc OnlyLinux() {}",
		"a/helper_test.go": "//go:build unix\n\npackage a\nfunc helper() {}",
		"a/a_test.go":      "package a\nvar Size = size\nfunc use() { helper() }",
		"a/x_test.go":      "package a_test\nimport \"m/a\"\nfunc use() { a.Size(); a.OnlyLinux() }",
	} {
		module[name] = &fstest.MapFile{Data: []byte(source)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, module); err != nil {
		t.Fatal(err)
	}
	c := newChecker(dir)
	for system, want := range map[string][]string{
		"linux/amd64":   nil,
		"linux/386":     {"overflows"},
		"darwin/arm64":  {"undefined: a.OnlyLinux"},
		"windows/amd64": {"undefined: helper", "undefined: a.OnlyLinux"},
	} {
		got, err := c.check(system)
		if err != nil || len(got) != len(want) {
			t.Fatalf("%s: got %q, %v; want %q", system, got, err, want)
		}
		for i := range want {
			if !strings.Contains(got[i], want[i]) {
				t.Errorf("%s: got %q, want %q", system, got[i], want[i])
			}
		}
	}
}
