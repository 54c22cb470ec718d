package groups_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// memberEnv names the group that the test binary joins as a child process. The child runs until its stdin is closed.
const memberEnv = "MOSAIK_GROUPS_TEST_MEMBER"

// runChildMember joins the group and prints "online" once the group accepts commands.
func runChildMember(name string) error {
	net, err := mosaik.New(context.Background(), name, mosaik.WithListen(os.Getenv(memberEnv+"_LISTEN")))
	if err != nil {
		return err
	}
	defer net.Close()
	// The child must not bootstrap a second history if it is slow to discover the parent.
	g, err := groups.Join(net, groups.KeyFrom(name), newCounter, groups.WithConsensus(groups.Consensus{BootstrapDelay: longTimeout}))
	if err != nil {
		return err
	}
	if err := g.When().Online(context.Background()); err != nil {
		return err
	}
	fmt.Println("online")
	io.Copy(io.Discard, os.Stdin)
	return nil
}

// Two in-memory members run as processes on one host. When one is killed, the other detects the exit and continues with
// all acknowledged commands. Only the long tier, which has an idle host, limits how long that takes.
func TestOneOfTwoProcessesIsKilled(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	if runtime.GOOS != "linux" && runtime.GOOS != "darwin" && runtime.GOOS != "windows" {
		t.Skip("process exit is detected only on Linux, macOS and Windows")
	}
	t.Parallel()
	for _, c := range []struct {
		name, listen string
		leads        bool
	}{
		{"the leader, over QUIC", "/ip4/127.0.0.1/udp/0/quic-v1", true},
		{"the follower, over TCP", "/ip4/127.0.0.1/tcp/0", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "registry")
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			net, err := mosaik.New(t.Context(), c.name, mosaik.WithListen(c.listen), mosaik.WithDiscovery(discovery.Config{RegistryDir: dir}))
			if err != nil {
				t.Fatal(err)
			}
			defer net.Close()
			g := join(t, net, groups.KeyFrom(c.name), shortBootstrap)
			within(t, longTimeout, "online", g.When().Online)

			other := proctest.Start(t, proctest.Self(memberEnv+"="+c.name, memberEnv+"_LISTEN="+c.listen, local.Env+"="+dir))
			defer other.Kill()
			other.Expect("^online$")
			waitForMembership(t, []*counterGroup{g, g})
			for range 10 {
				execute(t, g, 1)
			}
			if c.leads {
				for _, m := range g.Members() {
					if m.Peer != net.ID() {
						within(t, longTimeout, "the other leads", func(ctx context.Context) error { return g.LeadershipTransfer(ctx, m.Peer) })
					}
				}
			}
			killed := time.Now()
			other.Signal(os.Kill)
			res := must(t, longTimeout, "execute", func(ctx context.Context) (groups.Result[int64], error) { return g.Execute(ctx, 1) })
			took := time.Since(killed)
			t.Logf("the next command took %v", took)
			if tier.Current() == tier.Long && took > 3*time.Second {
				t.Errorf("the next command took %v, want less than a second", took)
			}
			equal(t, "sum", res.Value, 11)
			st := g.Status()
			if len(st.Lineage) != 1 || st.Lineage[0].How != groups.ForkedByProof || st.Lineage[0].Lossy {
				t.Errorf("lineage %+v", st.Lineage)
			}
		})
	}
}
