package install

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// newCloneUser returns a user in the repository's root directory who cannot download any module. The user has the real
// module cache and build cache, so only main packages are compiled.
func newCloneUser(t *testing.T) *user {
	t.Helper()
	tier.Need(t, tier.CI, "it links several programs, and needs the modules that go mod tidy downloads")
	bin := t.TempDir()
	return &user{t, build.Root(), append(os.Environ(),
		"GOPROXY=off", "GOSUMDB=off", "GOPRIVATE=", "GONOPROXY=none", "GOWORK=off",
		"GOBIN="+bin, "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"),
		"PWD="+build.Root(), "TMPDIR="+t.TempDir(), "MOSAIK_REGISTRY="+filepath.Join(t.TempDir(), "registry"))}
}

// readmeCommands returns the commands in the README's prose and in its code blocks without a language, in order.
func readmeCommands(t *testing.T) (commands []string) {
	t.Helper()
	code := regexp.MustCompile("(?s)```(\\w*)\n(.*?)\n```|`((?:go|mosaik) \\w+ [^`]+)`")
	for _, m := range code.FindAllStringSubmatch(read(t, build.Root(), "README.md"), -1) {
		switch language, lines, inline := m[1], m[2], m[3]; {
		case inline != "":
			commands = append(commands, inline)
		case language != "":
		default:
			commands = append(commands, strings.Split(lines, "\n")...)
		}
	}
	if len(commands) < 9 {
		t.Fatalf("only these commands were found: %q", commands)
	}
	return commands
}

// TestREADMECommands runs all commands of the README in the repository, as a user who has only a clone.
func TestREADMECommands(t *testing.T) {
	u := newCloneUser(t)
	// runTwice starts a program in two terminals, and leaves both processes running.
	runTwice := func(command, alone, together string) {
		first, _ := u.goRun(command)
		first.Expect(alone)
		second, _ := u.goRun(command)
		second.Expect(together)
		first.Expect(together)
	}
	home := t.TempDir() // Setting HOME instead would also move Go's caches.
	for _, command := range readmeCommands(t) {
		command = strings.ReplaceAll(command, "$HOME", home)
		t.Log(command)
		switch {
		case strings.HasPrefix(command, "go test "):
			// CI runs these tests anyway. A dry run checks the flags and the packages.
			proctest.MustRun(t, u.shell(strings.Replace(command, "go test", "go test -n", 1)))
		case command == "go run ./examples/visits":
			runTwice(command, `^home 1$`, `^home 2$`)
		case command == "go run ./examples/statemachine":
			runTwice(command, `^sum: 3 `, `^sum: 6 `)
		case strings.HasPrefix(command, "mosaik web "):
			p := proctest.Start(t, u.shell("exec "+command+" --http 127.0.0.1:0")) // The default port may be in use.
			p.Expect(`^http://127\.0\.0\.1:`)
			p.Signal(os.Interrupt)
			p.Finish()
		case command == "go run .":
			author := newCloneUser(t)
			author.dir = filepath.Join(home, "mosaik-first")
			p, stop := author.goRun("go run .")
			p.Expect(`^home 1$`)
			stop()
		default:
			proctest.MustRun(t, u.shell(command))
		}
	}
}

// TestInstallFromClone follows the manual's steps for a module that refers to a clone.
func TestInstallFromClone(t *testing.T) {
	for name, text := range map[string]string{"tidy": "go mod tidy", "offline": "GOPROXY=off"} {
		t.Run(name, func(t *testing.T) {
			u := newCloneUser(t)
			u.dir = t.TempDir()
			u.env = append(u.env, "clone="+build.Root())
			write(t, filepath.Join(u.dir, "shop.go"), "package shop\nimport _ \""+release.Path+"/collections\"\n")
			proctest.MustRun(t, u.shell("go mod init shop\n"+block(t, "docs/start/install.md", text)+"go build ."))
		})
	}
}

// TestREADMEStateMachineCompiles compiles the README's state machine. The last paragraph of its code block becomes the
// body of a function.
func TestREADMEStateMachineCompiles(t *testing.T) {
	code := block(t, "README.md", "groups.Join")
	body := strings.LastIndex(code, "\n\n") + 1
	source := `package readme
import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)
` + code[:body] + "func run(ctx context.Context, net *mosaik.Network) error {" + code[body:] + "return err }\n"
	overlay := map[string]string{"examples/readme/readme.go": source}
	if err := build.Programs(filepath.Join(t.TempDir(), "readme.a"), overlay, "./examples/readme"); err != nil {
		t.Fatal(err)
	}
}
