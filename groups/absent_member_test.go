//go:build linux || darwin

package groups_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// counterEnv makes the test binary run serveCounter for the named group.
const counterEnv = "MOSAIK_GROUPS_TEST_COUNTER"

// numberless names the group that has no number of members. All others expect three.
const numberless = "numberless"

func init() {
	if name := os.Getenv(counterEnv); name != "" {
		if err := serveCounter(name); err != nil {
			panic(err)
		}
		os.Exit(0)
	}
}

// serveCounter joins a group, and prints one line for each line of its input. It leaves when the input is closed.
func serveCounter(name string) error {
	net, err := mosaik.New(context.Background(), "one host", mosaik.WithListen("/ip4/127.0.0.1/udp/0/quic-v1"))
	if err != nil {
		return err
	}
	defer net.Close()
	opts := []groups.Option{shortBootstrap}
	if name != numberless {
		opts = append(opts, groups.ExpectMembers(3))
	}
	g, err := groups.Join(net, groups.KeyFrom(name), newCounter, opts...)
	if err != nil {
		return err
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		ctx, cancel := context.WithTimeout(context.Background(), longTimeout/2)
		switch in.Text() {
		case "add":
			res, err := g.Execute(ctx, 1)
			fmt.Println(res.Value, err)
		case "read":
			res, err := g.Query(ctx, struct{}{}, groups.Strong)
			fmt.Println(res.Value, err)
		case "status":
			s := g.Status()
			reachable := len(slices.DeleteFunc(s.Members, func(m groups.Member) bool { return !m.Reachable }))
			fmt.Printf("forks=%d ready=%v voters=%d reachable=%d %q\n", len(s.Lineage), s.Ready, s.Voters, reachable, s.Reason)
		}
		cancel()
	}
	return nil
}

// oneHost starts processes that share a same-host registry.
type oneHost struct {
	t        *testing.T
	registry string
}

func newOneHost(t *testing.T) oneHost { return oneHost{t, filepath.Join(t.TempDir(), "registry")} }

func (h oneHost) start(group string, n int) (procs []*proctest.Process) {
	for range n {
		procs = append(procs, proctest.Start(h.t, proctest.Self(counterEnv+"="+group, local.Env+"="+h.registry)))
	}
	return procs
}

// await waits until the status of each process contains one of the texts.
func (h oneHost) await(procs []*proctest.Process, texts ...string) {
	h.t.Helper()
	for _, p := range procs {
		for end := time.Now().Add(longTimeout); ; time.Sleep(20 * time.Millisecond) {
			status := p.Ask("status")
			if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(status, text) }) {
				break
			}
			if time.Now().After(end) {
				h.t.Fatalf("status %s, want one of %q", status, texts)
			}
		}
	}
}

// startVoters starts a group of three voters whose sum is 1.
func (h oneHost) startVoters() []*proctest.Process {
	procs := h.start("counter", 3)
	h.await(procs, "ready=true voters=3")
	equal(h.t, "first command", procs[2].Ask("add"), "1 <nil>")
	return procs
}

func signalAll(procs []*proctest.Process, signal os.Signal) {
	for _, p := range procs {
		p.Signal(signal)
	}
}

// starve lets a stopped process run for 2 ms per second, until the returned function is called.
func starve(t *testing.T, p *proctest.Process) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			p.Signal(syscall.SIGCONT)
			time.Sleep(2 * time.Millisecond)
			p.Signal(syscall.SIGSTOP)
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// Two of three members in memory are replaced while the third is paused or starved. It then learns of their exits, but must
// neither fork the history nor serve a stale read.
func TestAbsentMember(t *testing.T) {
	t.Parallel()
	for how, needs := range map[string]tier.Tier{
		"successors-paused": tier.CI, "paused": tier.Long, "starved": tier.Long, "paused-then-starved": tier.Long,
	} {
		t.Run(how, func(t *testing.T) {
			tier.Need(t, needs, "waits for the connections of a stopped process to time out")
			t.Parallel()
			h := newOneHost(t)
			procs := h.startVoters()
			old, absent := procs[:2], procs[2]
			absent.Signal(syscall.SIGSTOP)
			stopStarving := func() {}
			if how == "starved" {
				stopStarving = starve(t, absent)
			} else {
				h.await(old, "reachable=2") // otherwise the absent member finds the successors' admission in its socket
			}
			successors := h.start("counter", 2)
			h.await(successors, "ready=true")
			for _, p := range old {
				p.CloseInput()
				p.Finish()
			}
			equal(t, "command on a successor", successors[0].Ask("add"), "2 <nil>")
			stopStarving()

			switch how {
			case "successors-paused":
				signalAll(successors, syscall.SIGSTOP)
				absent.Signal(syscall.SIGCONT)
				h.await(procs[2:], "forks=1", fmt.Sprint("process ", successors[0].Pid()), fmt.Sprint("process ", successors[1].Pid()))
				if status := absent.Ask("status"); !strings.HasPrefix(status, "forks=0 ready=false") {
					t.Fatalf("status %s while the successors are paused", status)
				}
				signalAll(successors, syscall.SIGCONT)
			case "paused-then-starved":
				absent.Send("read")
				stop := starve(t, absent)
				time.Sleep(10 * time.Second)
				stop()
				absent.Signal(syscall.SIGCONT)
				if got := absent.Next(); got == "1 <nil>" {
					t.Error("a strong read has missed an acknowledged command")
				}
			default:
				absent.Signal(syscall.SIGCONT)
			}
			got := absent.Ask("read")
			for end := time.Now().Add(longTimeout); !strings.HasSuffix(got, "<nil>") && time.Now().Before(end); {
				got = absent.Ask("read")
			}
			equal(t, "strong read", got, "2 <nil>")
			h.await(procs[2:], "forks=0 ready=true")
		})
	}
}

// A stopped process that is not in the group does not delay the recovery, although the survivor has never been connected to it.
func TestUnrelatedStoppedProcess(t *testing.T) {
	tier.Need(t, tier.CI, "the first round of discovery waits for the stopped process")
	t.Parallel()
	h := newOneHost(t)
	unrelated := h.start("unrelated", 1)
	h.await(unrelated, "ready=false")
	signalAll(unrelated, syscall.SIGSTOP)
	procs := h.startVoters()
	signalAll(procs[:2], os.Kill)
	killed := time.Now()
	equal(t, "command on the survivor", procs[2].Ask("add"), "2 <nil>")
	took := time.Since(killed)
	t.Logf("the next command took %v", took)
	if limit := 3 * time.Second; took > limit {
		t.Errorf("the next command took %v, want at most %v", took, limit)
	}
}

// A stopped process has the group. A new member has never had its catalog entry, as after a purge, and must not bootstrap the group.
func TestStoppedProcessBlocksBootstrap(t *testing.T) {
	tier.Need(t, tier.CI, "the first round of discovery waits for the stopped process")
	t.Parallel()
	h := newOneHost(t)
	first := h.start(numberless, 1)[0]
	equal(t, "first command", first.Ask("add"), "1 <nil>")
	first.Signal(syscall.SIGSTOP)
	second := h.start(numberless, 1)
	h.await(second, "ready=true", fmt.Sprintf("process %d is running", first.Pid()))
	time.Sleep(time.Second) // five bootstrap delays
	if status := second[0].Ask("status"); !strings.Contains(status, "ready=false voters=0") {
		t.Fatalf("status %s while the first process is stopped", status)
	}
	first.Signal(syscall.SIGCONT)
	h.await(second, "ready=true")
	equal(t, "second command", second[0].Ask("add"), "2 <nil>")
}
