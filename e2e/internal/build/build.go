// Package build compiles the programs that the end-to-end tests run.
package build

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Root returns the absolute path of the repository's root directory.
func Root() string { return root }

// root is derived from the directory in which a test starts, because a build with -trimpath knows no source paths.
var root = func() string {
	dir, _ := os.Getwd()
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		if _, err := os.Stat(filepath.Join(dir, "e2e", "go.mod")); err == nil {
			break
		}
	}
	return dir
}()

// Programs builds packages of the main module, given relative to [Root]. out is the file for a single package, or an
// existing directory. overlay maps file names, relative to Root, to contents that the compiler reads instead; the files
// need not exist.
func Programs(out string, overlay map[string]string, packages ...string) error {
	dir, err := os.MkdirTemp("", "mosaik-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	replace := make(map[string]string)
	for name, content := range overlay {
		file := filepath.Join(dir, fmt.Sprint(len(replace)))
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			return err
		}
		replace[filepath.Join(Root(), name)] = file
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	index := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(index, text, 0o600); err != nil {
		return err
	}
	// Linking takes half as long without debug information.
	cmd := exec.Command("go", append([]string{"build", "-ldflags=-w", "-overlay", index, "-o", out}, packages...)...)
	cmd.Dir = Root()
	if printed, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %v: %w\n%s", packages, err, printed)
	}
	return nil
}

// Module builds the program in the root of a separate module into the file out. dir is relative to [Root].
func Module(out, dir string) error {
	cmd := exec.Command("go", "build", "-ldflags=-w", "-o", out, ".")
	cmd.Dir = filepath.Join(Root(), dir)
	if printed, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build in %s: %w\n%s", dir, err, printed)
	}
	return nil
}

// OnPath builds packages like [Programs] into a temporary directory, puts that directory first on PATH, and calls run,
// which runs the tests. It returns the exit code for TestMain.
func OnPath(run func() int, overlay map[string]string, packages ...string) int {
	bin, err := os.MkdirTemp("", "mosaik-bin-")
	if err == nil {
		defer os.RemoveAll(bin)
		err = Programs(bin, overlay, packages...)
	}
	if err == nil {
		err = os.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return run()
}
