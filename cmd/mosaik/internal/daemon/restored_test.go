package daemon

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

var stockFlag = []Collection{{"map", "stock"}}

// lostService is a simulated network whose only node, number 0, is lost. Its backup has the run-time map prices, the map
// stock from a flag, and a revoked token.
type lostService struct {
	*testnet.Sim
	t       *testing.T
	archive bytes.Buffer
	stores  []logstore.Store
	keepers sync.WaitGroup
}

func withLostService(t *testing.T, test func(*testing.T, *lostService)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &lostService{t: t}
		t.TempDir() // The first call registers the removal, which must run after the stores have closed.
		t.Cleanup(func() {
			for _, store := range s.stores {
				must(0, store.Close())(t)
			}
		})
		s.Sim = testnet.Simulated(t, 0, testnet.Patience(5*time.Minute))
		t.Cleanup(s.keepers.Wait)
		d := must(s.start(s.Add(), 1, Config{Collections: stockFlag}))(t)
		must(s.meta(d.net).Create(t.Context(), prices, metastore.Config{}))(t)
		must(0, s.meta(d.net).Revoke(t.Context(), "stolen", time.Time{}))(t)
		s.want(d, 200, "PUT maps/prices?key=k", "PUT maps/stock?key=k")
		must(backup.Write(t.Context(), d.net, &s.archive))(t)
		s.Kill(0)
		test(t, s)
	})
}

// addRestored adds a node whose store has the given groups of the backup, or all of them.
func (s *lostService) addRestored(only ...string) *mosaik.Network {
	store := must(pebble.Open(s.t.TempDir()))(s.t)
	s.stores = append(s.stores, store)
	from := must(backup.NewReader(bytes.NewReader(s.archive.Bytes())))(s.t)
	defer from.Close()
	must(groups.RestoreAll(s.t.Context(), store, from, groups.RestoreOptions{Only: only}))(s.t)
	return s.Add(mosaik.WithStorage(store))
}

func (s *lostService) start(net *mosaik.Network, members int, cfg Config) (*daemon, error) {
	node.Of(net).Members = members
	d := &daemon{net: net, cfg: cfg}
	if err := d.open(); err != nil {
		return nil, err
	}
	s.keepers.Go(func() { _ = d.keeper.Run(s.t.Context()) }) // It fails when a test stops its node.
	return d, nil
}

func (s *lostService) meta(net *mosaik.Network) *metastore.Store {
	return must(metastore.Open(net, metastore.Options{}))(s.t)
}

func (s *lostService) awaitReady(d *daemon) {
	s.WaitUntil("readiness", func() error { return d.checkReady(s.t.Context()) })
}

// want checks the HTTP status of API requests.
func (s *lostService) want(d *daemon, code int, requests ...string) {
	s.t.Helper()
	handler := web.Handler(d.net, web.RuntimeCollections())
	for _, request := range requests {
		method, path, _ := strings.Cut(request, " ")
		r, w := httptest.NewRequest(method, "http://localhost/api/"+path, strings.NewReader("1")), httptest.NewRecorder()
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("Content-Type", "application/json")
		handler.ServeHTTP(w, r)
		if w.Code != code {
			s.t.Errorf("node %d: %s: got %d %s, want %d", s.IndexOf(d.net.ID()), request, w.Code, w.Body, code)
		}
	}
}

// Two restored hosts and an empty host cannot reach each other. The first and the last host are reachable for a command.
func TestRestoredBehindFirewall(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		ctx := t.Context()
		nodes := []*mosaik.Network{s.addRestored(), s.addRestored(), s.Add()}
		commands := map[int]*mosaik.Network{1: s.Add(), 3: s.Add()}
		s.Partition([]int{1, 4}, []int{2}, []int{3, 5})
		var daemons []*daemon
		for i, flags := range [][]Collection{stockFlag, stockFlag, nil} {
			daemons = append(daemons, must(s.start(nodes[i], 3, Config{Collections: flags}))(t))
		}
		var checks sync.WaitGroup
		for _, d := range daemons {
			checks.Go(func() {
				s.want(d, 503, "GET maps", "GET collections", "GET maps/prices?key=k", "GET maps/stock?key=k", "GET maps/stock?key=k&strong=false", "DELETE collections/map/prices")
				restored := d.net != nodes[2] // The empty host cannot tell that its network is not new.
				if (restored && d.keeper.Ready() == nil) || web.Ready(ctx, web.Handler(d.net, web.RuntimeCollections())) == nil {
					t.Errorf("node %d is ready", s.IndexOf(d.net.ID()))
				}
			})
		}
		for i, net := range commands {
			must(0, net.Discovery().SyncWith(ctx, s.Node(i).Addr()))(t)
			_, listErr := s.meta(net).List(ctx)
			_, probeErr := metastore.Probe(ctx, net, prices)
			if !errors.Is(listErr, metastore.ErrUnavailable) || !errors.Is(probeErr, metastore.ErrUnavailable) {
				t.Errorf("a command that reaches node %d got %v and %v", i, listErr, probeErr)
			}
		}
		if s.meta(commands[1]).Settled() {
			t.Error("a server that reaches a restored node accepts all tokens")
		}
		s.Close(4)
		s.Close(5)
		m, err := backup.Write(ctx, nodes[0], io.Discard, backup.Exclude("stock")) // outlasts all timeouts of the start
		if err == nil {
			t.Errorf("a backup without a quorum has succeeded: %+v", m)
		}
		checks.Wait()
		if open := nodes[1].Status().Groups; len(open) != 2 || s.meta(nodes[1]).Ready() == nil {
			t.Errorf("the node without peers no longer waits for its definitions; it has %d groups open", len(open))
		}
		if st := nodes[0].Status(); slices.Contains(st.NoteCodes, status.CodeRestoreUnused) || slices.Contains(st.Groups[0].NoteCodes, status.CodeUnjoinedGroups) {
			t.Errorf("the status calls the waiting collection unused: %v", st)
		}

		s.Heal()
		s.DiscoverAll(ctx)
		for _, d := range daemons {
			s.awaitReady(d)
			s.want(d, 200, "GET maps/prices?key=k", "GET maps/stock?key=k")
			s.want(d, 404, "GET maps/other?key=k")
			if !must(s.meta(d.net).Revoked(ctx, "stolen"))(t) {
				t.Error("the revoked token is accepted")
			}
		}
	})
}

// A backup that starts together with its node waits for the stored collections.
func TestBackupOfStartingNode(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		net := s.addRestored()
		time.AfterFunc(time.Second, func() { must(s.start(net, 1, Config{Collections: stockFlag}))(t) })
		if m := must(backup.Write(t.Context(), net, io.Discard))(t); len(m.Groups) != 3 || len(m.Warnings()) > 0 {
			t.Errorf("the backup has %d groups and the warnings %q", len(m.Groups), m.Warnings())
		}
	})
}

func TestRestoreWithOtherCollectionSecret(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		cfg := Config{Collections: stockFlag, Access: []collections.Option{collections.WithSecret("the secret of the staging hosts")}}
		for i, name := range []string{metastore.MapName, "stock"} {
			s.addRestored(name)
			for range 2 { // A failed start must not change the outcome of the next one.
				_, err := s.start(s.Node(i+1), 1, cfg)
				if err == nil || !strings.Contains(err.Error(), "the restored map "+name) {
					t.Errorf("the start with the restored %s returned %v", name, err)
				}
				s.Close(i + 1)
				s.Restart(i + 1)
			}
		}
	})
}

// A node whose collection secret has changed does not take the network for a new one.
func TestRestartWithOtherCollectionSecret(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		s.awaitReady(must(s.start(s.addRestored(), 1, Config{}))(t))
		s.Close(1)
		_, err := s.start(s.Restart(1), 1, Config{Access: []collections.Option{collections.WithSecret("added later")}})
		if err == nil || !strings.Contains(err.Error(), "the stored map "+metastore.MapName) {
			t.Errorf("the start returned %v", err)
		}
	})
}

// The node lacks the flag for one of the restored collections.
func TestRestoredGroupIsNotOpened(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		d := must(s.start(s.addRestored(), 1, Config{}))(t)
		noted := func() bool { return slices.Contains(d.net.Status().NoteCodes, status.CodeRestoreUnused) }
		s.awaitReady(d)
		if open := d.net.Status().Groups; len(open) != 2 || !open[0].Online || noted() {
			t.Errorf("the node is ready with the status %v", d.net.Status())
		}
		s.want(d, 503, "GET maps/stock?key=k")
		var archive bytes.Buffer
		m, err := backup.Write(ctx, d.net, &archive)
		if m == nil || err == nil || !strings.Contains(err.Error(), "map stock") {
			t.Fatalf("the backup has returned %+v, %v", m, err)
		}
		must(0, must(backup.NewReader(&archive))(t).Verify(ctx))(t)
		for _, opts := range [][]backup.Option{nil, {backup.Incremental()}} {
			dir := t.TempDir()
			if _, err := backup.WriteDir(ctx, d.net, dir, opts...); err == nil || !strings.Contains(err.Error(), "map stock") {
				t.Errorf("the backup to a directory has returned %v", err)
			}
			r := must(backup.Open(dir))(t)
			must(0, errors.Join(r.Verify(ctx), r.Close()))(t)
		}
		warnings := m.Warnings()
		if len(warnings) != 1 || !strings.Contains(warnings[0], "map stock") || !strings.Contains(warnings[0], "no program has opened it") || !noted() {
			t.Errorf("the backup has the warnings %q; noted: %v", warnings, noted())
		}
		if m := must(backup.Write(ctx, d.net, io.Discard, backup.Exclude("stock")))(t); len(m.Notes) > 0 {
			t.Errorf("the backup without the group has the notes %q", m.Notes)
		}

		stock := must(collections.NewMap[string, int64](d.net, "stock"))(t)
		must(0, stock.Strong(ctx))(t)
		stock.Close()
		if m, err := backup.Write(ctx, d.net, io.Discard); err == nil || len(m.Omitted) != 1 || noted() {
			t.Errorf("after the group was opened and closed, the backup has the warnings %q; noted: %v", m.Warnings(), noted())
		}
	})
}

// A restored peer is in the catalog, but becomes unreachable before it advertises its groups.
func TestEmptyHostNeedsResponses(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		restored, empty := s.addRestored(), s.addRestored("stock") // The second store has no definitions.
		must(0, restored.Discovery().AddTags(metastore.NodeTag))(t)
		s.DiscoverAll(t.Context())
		s.Isolate(1)
		d := must(s.start(empty, 3, Config{}))(t)
		time.Sleep(5 * time.Second)
		if d.keeper.Ready() == nil || s.meta(empty).Settled() {
			t.Error("the empty host has concluded that there are no definitions")
		}
		must(s.start(restored, 3, Config{}))(t)
		s.Heal()
		s.awaitReady(d)
		s.want(d, 200, "GET maps/prices?key=k")
	})
}

// A program bootstraps a run-time collection while the restored nodes wait for their definitions.
func TestProgramStartsBeforeRestoredQuorum(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		d := must(s.start(s.addRestored(), 3, Config{}))(t)
		early := must(collections.NewMap[string, any](s.Add(mosaik.WithName("early")), prices.Name))(t)
		must(0, early.When().Online(t.Context()))(t)
		must(s.start(s.addRestored(), 3, Config{}))(t)
		s.DiscoverAll(t.Context())
		s.WaitFor("the node names the program", func() bool {
			err := d.keeper.Ready()
			return err != nil && strings.Contains(err.Error(), "bootstrapped without the backup on early")
		})
		time.Sleep(10 * time.Second)
		_ = early.Close() // reports that the last copy is lost
		s.awaitReady(d)
		s.want(d, 200, "GET maps/prices?key=k")
	})
}
