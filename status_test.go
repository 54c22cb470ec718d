package mosaik_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

type adder struct{ sum int64 }

func (*adder) Signature() id.ID                             { return id.Of("status test") }
func (a *adder) Apply(_ groups.ApplyContext, n int64) int64 { a.sum += n; return a.sum }
func (a *adder) Query(struct{}) int64                       { return a.sum }

// The status covers everything that runs on a node, can be requested by another node, and survives a JSON round trip.
func TestStatus(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var members []*groups.Group[int64, struct{}, int64]
		for _, n := range net.Nodes() {
			g, err := groups.Join(n, key, func() *adder { return new(adder) })
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, g)
		}
		p, err := streams.Produce[int64](net.Node(0), streams.Named("prices"))
		if err != nil {
			t.Fatal(err)
		}
		c, err := streams.Consume[int64](net.Node(1), streams.Named("prices"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := members[0].Execute(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for n := range int64(5) {
			if err := p.Send(t.Context(), n); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := c.Recv(t.Context()); err != nil {
			t.Fatal(err)
		}
		net.WaitFor("all members see the command", func() bool {
			for _, g := range members {
				if st := g.Status(); st.Committed != 1 || st.Voters != 3 {
					return false
				}
			}
			return true
		})
		own := net.Node(0).Status()
		if own.ID != net.Node(0).ID() || own.Known != 2 || len(own.Peers) != 2 || own.Peers[0].Transport != "sim" || own.Peers[0].Name == "" {
			t.Errorf("identity and peers: %+v", own)
		}
		st, err := net.Node(2).StatusOf(t.Context(), own.ID)
		if err != nil {
			t.Fatal(err)
		}
		if len(st.Groups) != 1 || len(st.Streams) != 1 || len(st.Peers) != 0 || st.Known != 2 {
			t.Fatalf("%d groups, %d streams, %d peers in the response, and Known is %d:\n%s", len(st.Groups), len(st.Streams), len(st.Peers), st.Known, st)
		}
		if len(st.Connections) != 2 || st.Connections[0].Transport != "sim" || st.Connections[0].Since.IsZero() {
			t.Errorf("connections %+v", st.Connections)
		}
		if g := st.Groups[0]; g.ID != members[0].ID() || g.Name != "adder" || !g.Online || g.Applied != 1 || g.Voters != 3 ||
			len(g.Members) != 3 || g.History != members[0].Status().History || g.Leader.IsZero() {
			t.Errorf("group %+v", g)
		}
		if s := st.Streams[0]; s.Name != "prices" || !s.Producer || !s.Online || s.Items != 5 || len(s.Channels) != 1 || s.Channels[0].Peer != net.Node(1).ID() {
			t.Errorf("stream %+v", s)
		}
		for _, want := range []string{"sees 2 peers", "group adder (", "online as ", "3 members, 1 command applied", "produces prices: 1 consumer\n"} {
			if !strings.Contains(st.String(), want) {
				t.Errorf("%q is not in\n%s", want, st)
			}
		}
		body, err := json.Marshal(own)
		if err != nil || strings.Contains(string(body), "null") {
			t.Errorf("%v: lists are missing in %s", err, body)
		}
		var back status.Node
		if err := json.Unmarshal(body, &back); err != nil {
			t.Fatal(err)
		}
		if again, _ := json.Marshal(back); string(again) != string(body) {
			t.Errorf("\n%s\nis decoded as\n%s", body, again)
		}

		net.Node(0).Close()
		if st := net.Node(0).Status(); len(st.Groups) != 0 || len(st.Streams) != 0 {
			t.Errorf("a closed node has\n%s", st)
		}
		if _, err := net.Node(2).StatusOf(t.Context(), own.ID); err == nil {
			t.Error("a closed node responded")
		}
	})
}
