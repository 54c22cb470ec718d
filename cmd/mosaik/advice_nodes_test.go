package main

import (
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/dhttest"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

func followRestoreUnused(s *site) {
	h, data, names := s.host(), s.TempDir(), []string{"flagged", "created", "unneeded"}
	for _, name := range names {
		m, err := collections.NewMap[string, string](h.net, name)
		s.check(nil, err)
		s.check(m.Put(s.Context(), "k", "saved"))
	}
	kill(h)
	store := filepath.Join(data, "store")
	for _, name := range names {
		s.run("", "store backup", h.dir, name, h.dir+name)
		s.run("", "store restore", store, h.dir+name)
	}
	stop := s.daemon(data)
	s.await(status.CodeRestoreUnused)
	stop()
	s.run("", "store delete --yes", store, "unneeded")
	s.daemon(data, "--map", "flagged")
	s.await(status.CodeRestoreUnused)
	s.run("", "collection create NETWORK map created")
	s.run("saved", "map get NETWORK flagged k --wait 1m")
	s.run("saved", "map get NETWORK created k --wait 1m")
	s.awaitEnd(status.CodeRestoreUnused)
}

func followDefinitionsUnknown(s *site) {
	s.daemon(s.TempDir(), "--members", "3")
	s.await(status.CodeDefinitionsUnknown)
	s.daemon(s.TempDir(), "--members", "3")
	s.awaitEnd(status.CodeDefinitionsUnknown)
}

func followNoProducer(s *site) {
	producer := s.host().net
	s.check(streams.Produce[string](producer, streams.Named("prizes")))
	s.check(streams.Consume[string](s.host().net, streams.Named("prices")))
	s.watch()
	s.await(status.CodeNoProducer)
	s.follow("prizes", "streams")
	s.check(streams.Produce[string](producer, streams.Named("prices")))
	s.awaitEnd(status.CodeNoProducer)
}

func followDHTNotAnnounced(s *site) {
	ostest.NeedLoopbackSources(s.T)
	d, err := dhttest.New(0)
	s.check(nil, err)
	s.Cleanup(d.Close)
	for i := range byte(4) {
		s.check(d.Add(krpc.ID{i << 6, 1}, func(n *dhttest.Node, q krpc.Message, from netip.AddrPort) [][]byte {
			if q.Method == krpc.AnnouncePeer {
				return nil
			}
			return n.Honest(q, from)
		}))
	}
	router := d.Routers()[0]
	net := testnet.Loopback(s.T, 0).Add(func(c *node.Config) error {
		c.Sources = []agent.Source{dht.New(dht.Config{Network: id.Of(s.sim.Name()), Routers: []string{router}})}
		return nil
	})
	s.until("the note", func() bool { return slices.Contains(net.Status().NoteCodes, status.CodeDHTNotAnnounced) })
	s.seen = append(s.seen, status.CodeDHTNotAnnounced)
	s.run(`"seen_as": []`, "dht NETWORK --json --router", router)
}
