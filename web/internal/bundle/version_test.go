package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
)

// The packages have the version of the changelog's first section. An unreleased one is the next minor release.
func TestPackageVersionsMatchChangelog(t *testing.T) {
	const changelog = "../../../CHANGELOG.md"
	minor, err := strconv.Atoi(firstMatch(t, changelog, `(?m)^## v0\.(\d+)`))
	if err != nil {
		t.Fatal(err)
	}
	if firstMatch(t, changelog, `(?m)^## (\w+)`) == "Unreleased" {
		minor++
	}
	want := fmt.Sprintf("0.%d.0", minor)
	for file, pattern := range map[string]string{
		"package.json":   `"version": "(.*)"`,
		"pyproject.toml": `(?m)^version = "(.*)"`,
	} {
		if got := firstMatch(t, "../../clients/"+file, pattern); got != want {
			t.Errorf("web/clients/%s has version %s, but CHANGELOG.md implies %s", file, got, want)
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
