package discovery

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func TestStatus(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		time.Sleep(time.Second)
		s := nodes[1].Status()
		if s.Self.ID != nodes[1].self || s.Peers != 2 || s.Tombstones != 0 || s.Announce != 15*time.Second || s.Version != nodes[1].Me().Version() {
			t.Errorf("%+v", s)
		}
		if len(s.Neighbours) != 2 || !s.AloneSince.IsZero() || s.Neighbours[0].Since.IsZero() {
			t.Errorf("neighbors %+v, alone since %v", s.Neighbours, s.AloneSince)
		}
		if len(s.Connections) != 2 || s.Connections[0].Peer.Compare(s.Connections[1].Peer) >= 0 || s.Connections[0].Since.IsZero() {
			t.Errorf("connections %+v", s.Connections)
		}
		if len(s.Contacts) != 1 || s.Contacts[0].Addr.ID != nodes[0].self || !s.Contacts[0].Known || s.Contacts[0].Err != nil {
			t.Errorf("contacts %+v", s.Contacts)
		}
		if s.Drift != nil || s.Duplicate != nil || s.Registry.Err != nil || s.Registry.Dirs != nil {
			t.Errorf("problems reported in a healthy network: %+v", s)
		}
		if text := s.String(); text != "2 peers, 2 neighbors\n2 connections over sim\n" {
			t.Errorf("Status.String() = %q", text)
		}
	})
}

// addresslessHost is a host that does not know any of its addresses.
type addresslessHost struct{ transport.Host }

func (h addresslessHost) Addr() id.PeerAddr { return id.PeerAddr{ID: h.ID()} }

// A node without addresses reports the problem and its remedy, in a note and once in the log.
func TestNoAddress(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.node()
		b := w.start(nodeOptions{bootstrap: []*testNode{a}, wrap: func(h transport.Host) transport.Host { return addresslessHost{h} }})
		waitConverged(t, 10*time.Second, a, b)
		if notes := b.Status().Notes(); len(notes) != 1 || !strings.Contains(notes[0], "mosaik.WithAdvertise") {
			t.Errorf("notes: %q", notes)
		}
		if n := b.log.count("mosaik.WithAdvertise"); n != 1 {
			t.Errorf("logged %d times, want 1", n)
		}
		if notes := a.Status().Notes(); len(notes) != 0 {
			t.Errorf("notes of the peer = %q, want none", notes)
		}
	})
}

// defects: 58
func TestMetrics(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		reg := prometheus.NewPedanticRegistry()
		a := w.start(nodeOptions{metrics: reg})
		b := w.node(a)
		waitConverged(t, time.Second, a, b)
		if err := b.AddTags("x"); err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Second, "the tag arrives", func() bool {
			p, _ := a.Catalog().Get(b.self)
			return p.HasTag("x")
		})
		a.feed(w.node().signedEntry()) // discovered, and never reached
		far := newEntry(id.Of("another"), PeerAddr{ID: id.PeerIDOf(numberedKey(1))}, time.Now().UnixMilli())
		foreign, err := far.sign(numberedKey(1))
		if err != nil {
			t.Fatal(err)
		}
		a.feed(foreign)
		if err := a.SyncWith(context.Background(), b.host.Addr()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		check := func(want map[string]float64) {
			t.Helper()
			families, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			got := map[string]float64{}
			for _, f := range families {
				for _, m := range f.GetMetric() {
					name := f.GetName()
					for _, l := range m.GetLabel() {
						switch l.GetName() {
						case "network":
							if l.GetValue() != w.network.Short() {
								t.Errorf("%s has the network %s", name, l.GetValue())
							}
						default:
							name += " " + l.GetValue()
						}
					}
					got[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
				}
			}
			for name, v := range want {
				if got[name] != v {
					t.Errorf("%s is %v, want %v; all: %v", name, got[name], v, got)
				}
			}
		}
		check(map[string]float64{
			"mosaik_discovery_catalog_size": 2, "mosaik_discovery_gossip_neighbors": 2, "mosaik_discovery_peers_discovered_total": 2,
			"mosaik_discovery_peers_updated_total": 1, "mosaik_discovery_peers_departed_total": 0, "mosaik_discovery_refused_total foreign": 1,
			"mosaik_discovery_catalog_syncs_failed_total": 0,
		})
		if n := testutil.ToFloat64(a.metrics.syncs); n < 1 {
			t.Errorf("%v syncs, want at least 1", n)
		}
		b.stop()
		time.Sleep(time.Second)
		check(map[string]float64{"mosaik_discovery_catalog_size": 1, "mosaik_discovery_peers_departed_total": 1, "mosaik_discovery_gossip_neighbors": 1})

		// A second node with the same registerer adds to the same series, and withdraws its contribution when it
		// closes.
		second := w.start(nodeOptions{metrics: reg, bootstrap: []*testNode{a}})
		waitConverged(t, time.Second, a, second)
		time.Sleep(time.Second)
		check(map[string]float64{"mosaik_discovery_catalog_size": 4})
		second.stop()
		a.stop()
		check(map[string]float64{"mosaik_discovery_catalog_size": 0, "mosaik_discovery_gossip_neighbors": 0, "mosaik_discovery_peers_lost": 0, "mosaik_discovery_peers_sought": 0})
	})
}

// A startup error names the invalid setting, and no instance is returned.
func TestStartRejectsInvalidSettings(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		host := w.rawHost(w.newKey())
		var many []string
		for n := range MaxTags + 1 {
			many = append(many, fmt.Sprint(n))
		}
		for want, env := range map[string]agent.Env{
			"PurgeAfter": {Host: host, Key: keyOf(1), Network: w.network},
			"tags":       {Host: host, Key: keyOf(1), Network: w.network, Tags: many},
			"key":        {Host: host, Key: keyOf(9), Network: w.network},
		} {
			cfg := Config{}
			if want == "PurgeAfter" {
				cfg.PurgeAfter = time.Second
			}
			if d, err := start(env, cfg); err == nil || d != nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", want, err)
			}
		}
	})
}

// A sync that fails because the peer departed causes no note, but other failures do.
func TestSyncFailureNotes(t *testing.T) {
	t.Parallel()
	for code, want := range map[link.Code]int{link.CodeShutdown: 0, link.CodeDeparted: 0, link.CodeOverloaded: 1} {
		s := Status{Self: id.PeerAddr{Addrs: []string{"/memory/1"}}, LastSync: SyncStatus{Err: &link.CloseError{Code: code, Remote: true}}}
		if notes := s.Notes(); len(notes) != want {
			t.Errorf("%v: notes %q, want %d", code, notes, want)
		}
	}
}
