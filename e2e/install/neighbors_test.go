package install

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// buildBeside builds the README's program as ./first, in a module that also requires another module and links the given
// packages.
func buildBeside(t *testing.T, requirement string, packages ...string) *user {
	t.Helper()
	tier.Need(t, tier.Long, "it downloads and compiles other modules")
	u := &user{t, t.TempDir(), append(os.Environ(),
		"GOWORK=off", "clone="+build.Root(), "MOSAIK_REGISTRY="+filepath.Join(t.TempDir(), "registry"))}
	source := "package main\n"
	for _, p := range packages {
		source += fmt.Sprintf("import _ %q\n", p)
	}
	write(t, filepath.Join(u.dir, "neighbor.go"), source)
	write(t, filepath.Join(u.dir, "main.go"), block(t, "README.md", "package main"))
	install := block(t, "docs/start/install.md", "go mod tidy")
	proctest.MustRun(t, u.shell("go mod init first\ngo mod edit -require "+requirement+"\n"+install+"go build ."))
	return u
}

// runGroup checks that three processes of ./first replicate their writes, also after the first leader has stopped.
func (u *user) runGroup() {
	u.t.Helper()
	var running []*proctest.Process
	for count := 1; count <= 4; count++ {
		if len(running) == 3 {
			running[0].Signal(os.Interrupt)
			running[0].Finish()
			running = running[1:]
		}
		running = append(running, proctest.Start(u.t, u.shell("exec ./first")))
		for _, p := range running {
			p.Expect(fmt.Sprintf("^home %d$", count))
		}
	}
}

// go-ethereum shares many dependencies with mosaik, and also links Pebble.
func TestBesideGoEthereum(t *testing.T) {
	const geth = "github.com/ethereum/go-ethereum"
	buildBeside(t, geth+"@v1.17.10", geth+"/ethclient", geth+"/ethdb/pebble", release.Path+"/groups/logstore/pebble").runGroup()
}

// The types of go-ethereum work with the codecs that the manual shows.
func TestBesideEthereumTypes(t *testing.T) {
	const geth = "github.com/ethereum/go-ethereum"
	tier.Need(t, tier.Long, "it downloads and compiles other modules")
	u := &user{t, t.TempDir(), append(os.Environ(), "GOWORK=off", "clone="+build.Root())}
	imports := fmt.Sprintf("package main\nimport (%q; %q; %q; %q; %q)\n",
		"encoding/json", geth+"/beacon/engine", geth+"/core/types", geth+"/rlp", release.Path+"/codec")
	write(t, filepath.Join(u.dir, "main.go"), imports+block(t, "docs/guide/types.md", "codec.Register")+"func main() {}\n")
	write(t, filepath.Join(u.dir, "types_test.go"), read(t, "testdata", "ethereum_test.go"))
	// This release of decimal encodes an unset number differently after decoding it.
	requirements := "go mod edit -require " + geth + "@v1.17.10 -replace github.com/shopspring/decimal=github.com/shopspring/decimal@v1.4.0\n"
	proctest.MustRun(t, u.shell("go mod init first\n"+requirements+block(t, "docs/start/install.md", "go mod tidy")+"go test ."))
}

// The Raft library of etcd 3.5 registers the same file and message names as ours. The manual's workaround must let a group run.
func TestBesideAnotherRaftProto(t *testing.T) {
	u := buildBeside(t, "go.etcd.io/etcd/raft/v3@v3.5.36", "go.etcd.io/etcd/raft/v3/raftpb")
	out, _ := u.shell("exec timeout 30 ./first").CombinedOutput() // The output shows why the program has exited.
	if !regexp.MustCompile(`panic: .*raft.* is already registered`).Match(out) {
		t.Errorf("the program does not have the conflict that the manual describes:\n%s", out)
	}
	u.env = append(u.env, regexp.MustCompile(`GOLANG_PROTOBUF_\w+=\w+`).FindString(read(t, build.Root(), "docs/start/install.md")))
	u.runGroup()
}
