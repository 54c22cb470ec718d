//go:build linux

package upgrade

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// release names a build of testdata/server by its commit.
type release string

const (
	refusedRelease  release = "d4eec7ce" // v0.14, the last release without a protocol version in common
	previousRelease release = "1fc64b2f" // v0.15
	currentRelease  release = "current"
)

// binDirEnv passes binDir to the process in the private namespaces.
const binDirEnv = "MOSAIK_UPGRADE_DIR"

// binDir holds the source code of the earlier releases, and the programs, which are named after their releases.
var binDir string

func TestMain(m *testing.M) {
	flag.StringVar(&binDir, "upgrade.dir", os.Getenv(binDirEnv), "absolute path of a directory for the builds; reusing it lets Go cache them (default: temporary)")
	flag.Parse()
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	if binDir == "" {
		var err error
		if binDir, err = os.MkdirTemp("", "mosaik-upgrade-"); err != nil {
			log.Print(err)
			return 1
		}
		defer os.RemoveAll(binDir)
		os.Setenv(binDirEnv, binDir)
	}
	// An earlier release may need other modules, and the namespaces cannot reach a module proxy.
	if tier.Current() >= tier.Long && !netlab.Private() {
		if err := errors.Join(buildRelease(refusedRelease), buildRelease(previousRelease)); err != nil {
			log.Print(err)
			return 1
		}
	}
	return netlab.Main(m.Run)
}

func runIn(dir string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	if printed, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", args, err, printed)
	}
	return nil
}

// buildProgram builds the program in dir into binDir. The tag avoids compiling a library in C.
func buildProgram(dir, name string) error {
	return runIn(dir, "go", "build", "-buildvcs=false", "-tags=pebblegozstd", "-ldflags=-w", "-o", filepath.Join(binDir, name))
}

func buildServer(dir string, r release) error { return buildProgram(dir, string(r)) }

// buildRelease extracts a release from the git history, and builds a copy of testdata/server in it.
func buildRelease(r release) error {
	source := filepath.Join(binDir, "source-"+string(r))
	server, archive := filepath.Join(source, "server"), source+".tar"
	err := cmp.Or(os.RemoveAll(source), os.CopyFS(server, os.DirFS(filepath.Join("testdata", "server"))))
	if err == nil && r == refusedRelease { // it lacks SnapshotsOf
		err = os.Remove(filepath.Join(server, "book.go"))
	}
	return cmp.Or(
		err,
		runIn(build.Root(), "git", "archive", "-o", archive, string(r)),
		runIn(source, "tar", "-xf", archive),
		buildServer(server, r),
	)
}

var buildCurrent = sync.OnceValue(func() error { return buildServer(filepath.Join("testdata", "server"), currentRelease) })

// needPrograms skips the test unless its tier has the programs of the releases, and builds the current one.
func needPrograms(t *testing.T, releases ...release) {
	t.Helper()
	tier.Need(t, tier.CI, "builds a program")
	for _, r := range releases {
		if r != currentRelease {
			tier.Need(t, tier.Long, "builds an earlier release")
		}
	}
	if err := buildCurrent(); err != nil {
		t.Fatal(err)
	}
}
