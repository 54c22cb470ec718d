package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

var printedRecovery = regexp.MustCompile(`On the host of (.*):\n +mosaik (recover .*)`)

// advisedRecovery returns the arguments that a shell makes of the command that "mosaik status" prints. The status must name
// the given host.
func (s *site) advisedRecovery(host ...mosaik.PeerID) []string {
	s.Helper()
	var out strings.Builder
	s.check(nil, s.prepare(s.Context(), &out, "status NETWORK")())
	match := printedRecovery.FindStringSubmatch(out.String())
	if match == nil || len(host) > 0 && !strings.Contains(match[1], host[0].Short()) {
		s.Fatalf("the status has no command for the host %v:\n%s", host, &out)
	}
	if _, err := exec.LookPath("sh"); err != nil {
		s.Skip(err)
	}
	words, err := exec.Command("sh", "-c", `printf '%s\n' `+match[2]).Output()
	s.check(nil, err)
	return strings.Split(strings.TrimSuffix(string(words), "\n"), "\n")
}

// loseStorageNode starts two storage nodes, writes to the run-time map "carts", and stops the node that is not named "survivor".
func (s *site) loseStorageNode() {
	s.Helper()
	s.daemon(s.TempDir(), "--members", "2", "--name", "survivor")
	stop := s.daemon(s.TempDir(), "--members", "2")
	s.run("", "collection create NETWORK map carts --wait 1m")
	s.run("", "map put NETWORK carts old kept --wait 1m")
	stop()
}

// survivorAddr returns the address of the node named "survivor".
func (s *site) survivorAddr() string {
	s.Helper()
	for p := range s.sim.Node(0).Discovery().Catalog().Peers() {
		if p.Name() == "survivor" {
			return p.Addr().String()
		}
	}
	s.Fatal("the survivor is not in the catalog")
	return ""
}

// Only an observer has the data, and the names would break a command that is wrapped or quoted wrongly.
func TestPasteRecoveryAdvice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false)
		writer, next, reader := s.host(), s.host(), s.host()
		names := []string{`bob's  "$HOME" *; GROUP`, "NETWORK `echo x` \\"}
		open := func(h *siteHost, name string) *collections.Map[string, string] {
			m, err := collections.NewMap[string, string](h.net, name)
			s.check(nil, err)
			return m
		}
		for _, name := range names {
			s.check(open(writer, name).Put(t.Context(), "old", "kept"))
			r, err := collections.NewMapReader[string, string](reader.net, name)
			s.check(nil, err)
			s.check(nil, r.Strong(t.Context()))
		}
		kill(writer)
		s.await(status.CodeQuorumLost)
		maps := []*collections.Map[string, string]{open(next, names[0]), open(next, names[1])}
		time.Sleep(10 * time.Second)
		reader.login()
		s.run("recovered", "", append(s.advisedRecovery(reader.net.ID()), "--yes")...)
		for _, m := range maps {
			s.check(m.Put(t.Context(), "new", "v"))
			if v, _ := m.Get("old"); v != "kept" {
				t.Errorf("the old value is %q", v)
			}
		}
	})
}

// A restarted survivor opens its run-time collections only after mosaik.meta is recovered.
func TestRecoverAll(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, true)
			dir := t.TempDir()
			start := func() func() { return s.daemon(dir, "--members", "2", "--name", "survivor", "--map", "stock") }
			stopSurvivor, stop := start(), s.daemon(t.TempDir(), "--members", "2", "--map", "stock")
			s.run("", "collection create NETWORK map carts --wait 1m")
			s.run("", "map put NETWORK carts old kept --wait 1m")
			time.Sleep(10 * time.Second)
			stop()
			if restart {
				stopSurvivor()
				start()
			}
			time.Sleep(10 * time.Second)
			addr := s.survivorAddr()
			s.run("--yes recovers map stock", "recover NETWORK map stock --peer", addr)
			s.run("--yes recovers map mosaik.meta", "recover NETWORK --all --peer", addr)
			s.run("recovered map carts", "recover NETWORK --all --yes --peer", addr)
			s.run("all groups on this host have a quorum", "recover NETWORK --all --yes --peer", addr)
			s.run("", "map put NETWORK stock new v")
			s.run("", "map put NETWORK carts new v")
			s.run("kept", "map get NETWORK carts old")
			s.fail("GROUP is missing", "recover NETWORK --yes")
			s.fail("either GROUP or --all", "recover NETWORK stock --all --yes")
		})
	}
}

// The survivor has not noticed the loss yet when the command starts.
func TestRecoverRightAfterLoss(t *testing.T) {
	t.Parallel()
	for _, selection := range []string{"--all", "stock"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, true)
			hosts := s.voters(3)
			hosts[0].login()
			for _, h := range hosts[1:] { // The connections stay open, as after a power failure.
				s.sim.Cut(hosts[0].index, h.index)
			}
			kill(hosts[1:]...)
			s.run("): recovery of history", "recover NETWORK --yes", selection)
			s.increment(2, hosts[0])
		})
	}
}

func TestRecoverAllWithSilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false)
		s.voters(1)[0].login()
		silent := s.host()
		silent.login()
		kill(silent)
		s.fail("could not be checked", "recover NETWORK --all --yes")
	})
}

// Another survivor is slow to open its run-time collections, so they may still have a quorum.
func TestRecoverAllWaitsForOtherHosts(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, true)
		s.loseStorageNode()
		slow := new(openingService)
		s.check(node.Attach(node.Of(s.host().net), "opening", func(*node.Node) (*openingService, error) { return slow, nil }))
		time.Sleep(10 * time.Second)
		addr := s.survivorAddr()
		for range 2 { // The second run finds mosaik.meta online.
			s.fail("have not opened their run-time collections", "recover NETWORK --all --yes --peer "+addr)
		}
		slow.opened.Store(true)
		s.run("recovered map carts", "recover NETWORK --all --yes --peer", addr)
	})
}

// openingService makes a node report that it has not opened its run-time collections.
type openingService struct{ opened atomic.Bool }

func (*openingService) Close(context.Context) error { return nil }
func (*openingService) Kill()                       {}

func (o *openingService) Describe(n *status.Node) {
	if !o.opened.Load() {
		n.Notes, n.NoteCodes = append(n.Notes, "not open"), append(n.NoteCodes, status.CodeDefinitionsOffline)
	}
}

func TestRecoverOnWrongHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false)
		hosts := s.voters(2)
		kill(hosts[1])
		s.await(status.CodeQuorumLost)
		want := "on the host of " + new(hosts[0].net.Status()).Label()
		s.fail(want, "recover NETWORK stock")
		s.fail(want, "recover NETWORK --all")
	})
}

func TestRecoverWithPeerOnOtherHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false)
		writer, reader := s.host(), s.host()
		for _, name := range []string{"carts", "stock"} {
			m, err := collections.NewMap[string, string](writer.net, name)
			s.check(nil, err)
			s.check(m.Put(t.Context(), "k", "v"))
			r, err := collections.NewMapReader[string, string](reader.net, name)
			s.check(nil, err)
			s.check(nil, r.Strong(t.Context()))
		}
		kill(writer)
		time.Sleep(10 * time.Second)
		// All nodes of a test share one registry, so the real handler would accept the proof.
		node.Of(reader.net).Host.Handle("recover/1", func(stream transport.Stream) {
			io.Copy(io.Discard, stream)
			fmt.Fprintln(stream, `{"error":"the node recovers groups only for processes of its user on its host"}`)
			stream.Close()
		})
		got := fmt.Sprint(s.prepare(t.Context(), io.Discard, "recover NETWORK --all --peer", reader.net.Addr().String())())
		mustContain(t, got, "run the command on the host of", reader.net.ID().Short())
		if strings.Contains(got, "\n") {
			t.Errorf("got several errors: %s", got)
		}
	})
}

// The errors for a mistyped network and for a node outside the registry differ, and the suggested --peer works.
func TestRecoverFindsNoNode(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for peers in real time")
	t.Setenv(local.Env, filepath.Join(t.TempDir(), "registry"))
	fails := func(want, line string) string {
		t.Helper()
		_, err := run(t, strings.Fields(line)...)
		mustContain(t, fmt.Sprint(err), want)
		return fmt.Sprint(err)
	}
	start := func(network string, opts ...mosaik.Option) *mosaik.Network {
		net, err := mosaik.New(t.Context(), network, opts...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { net.Close() })
		g, err := groups.Join(net, groups.KeyFrom("stock"), func() *counter { return new(counter) }, groups.WithName("stock"))
		if err == nil {
			_, err = g.Execute(t.Context(), 1) // waits for the bootstrap
		}
		if err != nil {
			t.Fatal(err)
		}
		return net
	}
	unregistered := start("depot", mosaik.WithoutRegistry())
	fails("lists no node", "recover depot stock")
	start("shop")
	fails("check the name of the network", "recover shpo stock")

	t.Setenv(mosaik.PeersEnv, unregistered.Addr().String())
	_, addr, _ := strings.Cut(fails("runs on this host", "recover depot stock"), "--peer ")
	if out, err := run(t, "recover", "depot", "stock", "--peer", strings.Trim(addr, "'")); err != nil || !strings.Contains(out, "has a quorum") {
		t.Errorf("with --peer %s: got %v\n%s", addr, err, out)
	}
}

// The only writer of a map crashes, and a reader continues the map. Without a new writer, the command finds the reader by --peer.
func TestRecoverFromReader(t *testing.T) {
	t.Parallel()
	for _, replaced := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, false)
			open := func(h *siteHost) *collections.Map[string, string] {
				m, err := collections.NewMap[string, string](h.net, "config")
				s.check(nil, err)
				return m
			}
			writer, next, readers := s.host(), s.host(), []*siteHost{s.host(), s.host()}
			s.check(open(writer).Put(t.Context(), "old", "kept"))
			for _, h := range readers {
				r, err := collections.NewMapReader[string, string](h.net, "config")
				s.check(nil, err)
				s.check(nil, r.Strong(t.Context()))
			}
			kill(writer)
			s.await(status.CodeQuorumLost)
			if replaced {
				open(next)
				time.Sleep(10 * time.Second)
				next.login()
				s.fail("a member that has the group's data", "recover NETWORK config --yes")
				readers[0].login()
			}
			time.Sleep(10 * time.Second)
			s.run("recovered map config", "recover NETWORK config --yes --peer", readers[0].net.Addr().String())
			s.check(open(next).Put(t.Context(), "new", "v"))
			s.run("kept", "map get NETWORK config old")
		})
	}
}

func TestRecoverStorageNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, true)
		s.loseStorageNode()
		time.Sleep(10 * time.Second)
		s.run("recovered map carts", "recover NETWORK mosaik.meta carts --yes --peer", s.survivorAddr())
		s.run("", "map put NETWORK carts new v")
		s.run("kept", "map get NETWORK carts old")
	})
}

func TestRecoverNeedsUniqueName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false)
		h := s.host().join()
		s.check(groups.Join(h.net, groups.KeyFrom("other"), func() *counter { return new(counter) }, groups.WithName("stock")))
		h.login()
		s.fail("matches several groups", "recover NETWORK stock --yes")
		s.fail(`has the group "stok"`, "recover NETWORK stok --yes")
	})
}
