package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestPackageVersionsMatchLatestRelease(t *testing.T) {
	want := firstMatch(t, "../../../CHANGELOG.md", `(?m)^## v([\d.]+)`)
	if strings.Count(want, ".") == 1 {
		want += ".0"
	}
	for file, pattern := range map[string]string{
		"package.json":   `"version": "(.*)"`,
		"pyproject.toml": `(?m)^version = "(.*)"`,
	} {
		if got := firstMatch(t, "../../clients/"+file, pattern); got != want {
			t.Errorf("web/clients/%s has version %s, but the latest release in CHANGELOG.md is %s", file, got, want)
		}
	}
}

// firstMatch returns the group of the first match of pattern in a file.
func firstMatch(t *testing.T, file, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no match for %s", file, pattern)
	}
	return string(match[1])
}
