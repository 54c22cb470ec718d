package arch

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const installPage = "docs/start/install.md"

// moduleTable returns the table of the installation page that has the given second column, by module path.
func moduleTable(t *testing.T, column string) map[string]string {
	t.Helper()
	_, table, _ := strings.Cut(readFile(t, installPage), "| module | "+column+" |")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := make(map[string]string)
	for _, m := range regexp.MustCompile("`(.+)` \\| (.+) \\|").FindAllStringSubmatch(table, -1) {
		rows[m[1]] = m[2]
	}
	if len(rows) == 0 {
		t.Fatalf("%s has no table with the column %q", installPage, column)
	}
	return rows
}

func TestInstallPageHasRequiredVersions(t *testing.T) {
	t.Parallel()
	goMod := readFile(t, "go.mod")
	for module, version := range moduleTable(t, "minimum version") {
		if !strings.Contains(goMod, "\t"+module+" "+version+" ") {
			t.Errorf("%s names %s %s, which go.mod does not require", installPage, module, version)
		}
	}
}

// licensePhrases identifies licenses by their text. The first match applies. Licenses that the page need not list have no name.
var licensePhrases = []struct{ phrase, name string }{
	{"Mozilla Public License, version 2.0", "MPL-2.0"},
	{"CC0 1.0", "CC0-1.0"},
	{"with or without fee is hereby granted", "ISC"},
	{"General Public License", "GPL"},
	{"Permission is hereby granted, free of charge", ""},
	{"Redistribution and use in source and binary forms", ""},
	{"Apache", ""},
}

// licenseOf returns the name that licensePhrases has for the module in dir, or "unknown".
func licenseOf(t *testing.T, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var words []string
	for _, e := range entries {
		if e.IsDir() || !strings.HasPrefix(strings.ToUpper(e.Name()), "LICENSE") {
			continue
		}
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		words = append(words, strings.Fields(string(content))...)
	}
	text := strings.Join(words, " ")
	for _, l := range licensePhrases {
		if strings.Contains(text, l.phrase) {
			return l.name
		}
	}
	return "unknown"
}

// TestInstallPageListsLicenses checks the page against the license files of all modules that code outside of tests imports.
func TestInstallPageListsLicenses(t *testing.T) {
	tier.Need(t, tier.CI, "it loads all dependencies")
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{with .Module}}{{.Path}} {{.Dir}}{{end}}", "./...")
	cmd.Dir, cmd.Stderr = root, t.Output()
	listing, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	want := make(map[string]string)
	for _, line := range slices.Compact(slices.Sorted(strings.Lines(string(listing)))) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		if dir == "" {
			t.Skip("the modules are vendored")
		}
		if name := licenseOf(t, dir); name != "" {
			want[module] = name
		}
	}
	if got := moduleTable(t, "license"); !maps.Equal(got, want) {
		t.Errorf("%s lists the licenses %v, want %v", installPage, got, want)
	}
}
