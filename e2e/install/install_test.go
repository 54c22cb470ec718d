package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// release is the module version under which the tests publish the working tree.
var release = module.Version{Path: "github.com/mosaik-go/mosaik", Version: "v0.99.0"}

var codeBlock = regexp.MustCompile("(?s)```\\w*\n(.*?)```")

// block returns the first code block of a page that contains the text.
func block(t *testing.T, page, text string) string {
	t.Helper()
	for _, m := range codeBlock.FindAllStringSubmatch(read(t, build.Root(), page), -1) {
		if strings.Contains(m[1], text) {
			return m[1]
		}
	}
	t.Fatalf("%s has no code block with %q", page, text)
	return ""
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// user runs commands in a shell.
type user struct {
	t   *testing.T
	dir string // working directory
	env []string
}

// newUser returns a user with a separate git configuration, and a separate module cache that does not contain mosaik.
// Modules come from the proxies, or else from the real module cache, which go mod tidy has filled, so the tests need no
// network.
func newUser(t *testing.T, cache string, proxies ...string) *user {
	t.Helper()
	for _, dir := range []string{"github.com/mosaik-go", "cache/download/github.com/mosaik-go"} {
		if err := os.RemoveAll(filepath.Join(cache, dir)); err != nil {
			t.Fatal(err)
		}
	}
	downloaded := strings.TrimSpace(proctest.MustRun(t, exec.Command("go", "env", "GOMODCACHE"))) + "/cache/download"
	return &user{t, t.TempDir(), append(os.Environ(),
		"GOPROXY="+strings.Join(append(proxies, "file://"+downloaded), ","), "GOMODCACHE="+cache, "GOFLAGS=-modcacherw",
		"GOSUMDB=off", "GOPRIVATE=", "GONOPROXY=", "GOWORK=off",
		"GIT_CONFIG_GLOBAL="+filepath.Join(t.TempDir(), "gitconfig"), "GIT_ALLOW_PROTOCOL=file",
		"MOSAIK_REGISTRY="+filepath.Join(t.TempDir(), "registry"))}
}

func (u *user) shell(script string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = u.dir, u.env
	return cmd
}

// goRun starts a "go run" command. stop interrupts the program, and checks that it exits with code 0.
func (u *user) goRun(command string) (p *proctest.Process, stop func()) {
	t := u.t
	t.Helper()
	args, ok := strings.CutPrefix(command, "go run ")
	if !ok {
		t.Fatalf("%q is not a go run command", command)
	}
	// Building first excludes compile time from the wait for the program. The wrapper prints the pid to interrupt,
	// because go run does not forward signals.
	proctest.MustRun(t, u.shell("go run -exec true "+args))
	p = proctest.Start(t, u.shell(`exec go run -exec 'sh -c "echo $$; exec $0"' `+args))
	program, err := strconv.Atoi(p.Next())
	if err != nil {
		t.Fatal(err)
	}
	process, err := os.FindProcess(program)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = process.Kill() })
	return p, func() {
		t.Helper()
		if err := process.Signal(os.Interrupt); err != nil {
			t.Fatal(err)
		}
		p.Finish()
	}
}

// runFirstProgram saves the README's program in a new module, runs the steps that add mosaik to it, and runs it.
func (u *user) runFirstProgram(steps string) {
	t := u.t
	t.Helper()
	write(t, filepath.Join(u.dir, "main.go"), block(t, "README.md", "package main"))
	proctest.MustRun(t, u.shell("go mod init first\n"+steps))
	p, stop := u.goRun("go run .")
	p.Expect(`^home 1$`)
	stop()
}

// publishZip returns the URL of a module proxy that serves the working tree.
func publishZip(t *testing.T) string {
	t.Helper()
	proxy := t.TempDir()
	dir := filepath.Join(proxy, release.Path, "@v")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var archive strings.Builder
	if err := zip.CreateFromDir(&archive, release, build.Root()); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "list"), release.Version+"\n")
	write(t, filepath.Join(dir, release.Version+".info"), `{"Version": "`+release.Version+`"}`)
	write(t, filepath.Join(dir, release.Version+".mod"), read(t, build.Root(), "go.mod"))
	write(t, filepath.Join(dir, release.Version+".zip"), archive.String())
	return "file://" + proxy
}

// publishGit returns the path of a git repository that contains the working tree.
func publishGit(u *user) string {
	u.t.Helper()
	repository := u.t.TempDir()
	cmd := u.shell(`git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm release && git tag ` + release.Version)
	cmd.Dir, cmd.Env = build.Root(), slices.Concat(u.env, []string{"GIT_DIR=" + repository, "GIT_WORK_TREE=" + build.Root()})
	proctest.MustRun(u.t, cmd)
	return repository
}

func TestInstall(t *testing.T) {
	cache := t.TempDir() // One path for all cases lets them share the build cache.
	proxy := publishZip(t)
	goGet := block(t, "docs/start/install.md", "go get")

	const slow = "it compiles all dependencies in a new module cache"
	t.Run("module zip", func(t *testing.T) {
		tier.Need(t, tier.Long, slow)
		newUser(t, cache, proxy).runFirstProgram(goGet)
	})

	t.Run("git URL", func(t *testing.T) {
		tier.Need(t, tier.Long, slow)
		tier.Tool(t, "git")
		u := newUser(t, cache)
		u.runFirstProgram(strings.Replace(block(t, "docs/start/install.md", "insteadOf"), "/srv/git/mosaik", publishGit(u), 1) + goGet)
	})

	// A program does not get the dependencies of the store, the tests and the linter unless it uses them.
	t.Run("go.sum", func(t *testing.T) {
		u := newUser(t, cache, proxy)
		write(t, filepath.Join(u.dir, "main.go"), `package main
import (
	_ "github.com/mosaik-go/mosaik"
	_ "github.com/mosaik-go/mosaik/collections"
	_ "github.com/mosaik-go/mosaik/functions"
	_ "github.com/mosaik-go/mosaik/streams"
	_ "github.com/mosaik-go/mosaik/web"
)`)
		proctest.MustRun(t, u.shell("go mod init program; go get "+release.Path+"; go mod tidy"))
		sum := read(t, u.dir, "go.sum")
		if !strings.Contains(sum, "go.etcd.io/raft") {
			t.Fatalf("go.sum lacks raft:\n%s", sum)
		}
		for _, name := range []string{"pebble", "sentry", "nftables", "otel/sdk", "honnef.co"} {
			if strings.Contains(sum, name) {
				t.Errorf("go.sum has %s; see which test imports it with go mod why", name)
			}
		}
		t.Log(strings.Count(sum, " h1:")-strings.Count(sum, "/go.mod h1:"), "modules in go.sum")
	})
}

// The README's install command works on a host without a C compiler. On a host with a compiler, it skips the C sources
// of zstd.
func TestCommandNeedsNoCompiler(t *testing.T) {
	install := regexp.MustCompile(`(?m)^go install (.*)`).FindStringSubmatch(block(t, "README.md", "go install"))
	if install == nil {
		t.Fatal("the README does not install the command")
	}
	cgoPackages := func(env ...string) string {
		cmd := exec.Command("go", append([]string{"list", "-deps", "-f", "{{if .CgoFiles}}{{.ImportPath}}{{end}}"}, strings.Fields(install[1])...)...)
		cmd.Dir, cmd.Env = build.Root(), append(os.Environ(), env...)
		return proctest.MustRun(t, cmd)
	}
	if out := cgoPackages("PATH="+t.TempDir(), "CGO_ENABLED=", "CC="); out != "" {
		t.Errorf("these packages need a C compiler:\n%s", out)
	}
	if out := cgoPackages("CGO_ENABLED=1"); strings.Contains(out, "zstd") {
		t.Errorf("zstd is compiled from C:\n%s", out)
	}
}
