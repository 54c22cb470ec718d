package httpapi

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// generator is the pip requirement of the client generator.
const generator = "openapi-python-client==0.29.1"

// A client that openapi-python-client generates from the document has every operation, and works.
func TestGeneratedPythonClient(t *testing.T) {
	tier.Need(t, tier.Long, "it installs a Python package")
	python, dir := tier.Tool(t, "python3"), t.TempDir()
	bin := filepath.Join(dir, "venv", "bin")
	run := func(program string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PYTHONPATH="+dir, "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
		printed, err := cmd.CombinedOutput()
		return string(printed), err
	}
	printed, err := run(python, "-m", "venv", "venv")
	if err == nil {
		printed, err = run(filepath.Join(bin, "pip"), "install", "--quiet", generator)
	}
	if err != nil {
		tier.Unavailable(t, "cannot install %s: %v\n%s", generator, err, printed)
	}

	_, servers := startServers(t, 1)
	r, err := http.NewRequestWithContext(t.Context(), "GET", servers[0].URL+"/api/openapi.json?all", nil)
	check(t, err)
	r.Header.Set("Authorization", "Bearer "+token)
	res, err := servers[0].Client().Do(r)
	check(t, err)
	defer res.Body.Close()
	document, err := io.ReadAll(res.Body)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "openapi.json"), document, 0o600))

	printed, err = run(filepath.Join(bin, "openapi-python-client"), "generate", "--path", "openapi.json", "--meta", "none", "--output-path", "generated", "--fail-on-warning")
	if err != nil {
		t.Fatalf("the generator failed: %v\n%s", err, printed)
	}
	modules, err := filepath.Glob(filepath.Join(dir, "generated", "api", "default", "[^_]*.py"))
	check(t, err)
	if operations := strings.Count(string(document), `"operationId"`); len(modules) != operations {
		t.Errorf("the client has %d of %d operations", len(modules), operations)
	}
	script, err := filepath.Abs(filepath.Join("testdata", "use_generated.py"))
	check(t, err)
	if printed, err := run(filepath.Join(bin, "python"), script, servers[0].URL, token); err != nil {
		t.Errorf("%v\n%s", err, printed)
	}
}
