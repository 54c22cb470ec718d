package mdns

import (
	"bytes"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mosaik-go/mosaik/id"
)

var testTags = []string{tagOf(id.Of("one"), ""), tagOf(id.Of("two"), "")}

var testNames = []names{namesOf(testTags[0], testNodeInfo().peer), namesOf(testTags[1], testNodeInfo().peer)}

func testNodeInfo() *nodeInfo {
	return &nodeInfo{peer: id.PeerID{1, 2, 3}, tcp: 4001, quic: 4002, ips: []netip.Addr{
		netip.MustParseAddr("10.0.0.5"), netip.MustParseAddr("fd00::5"), netip.MustParseAddr("fe80::5"),
	}}
}

func packed(t testing.TB, packet []byte, err error) []byte {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	return packet
}

// Tags must be the same in all releases.
func TestTag(t *testing.T) {
	t.Parallel()
	network := id.Of("orders")
	for secret, want := range map[string]string{"": "rvts2cns6rqldzql", "a long secret": "dkuqvouylmm6rnbc"} {
		if got := tagOf(network, secret); got != want {
			t.Errorf("the tag with secret %q is %s, want %s", secret, got, want)
		}
	}
}

func TestQueryRoundTrip(t *testing.T) {
	t.Parallel()
	packet, err := encodeQuery(testTags)
	m, ok := decode(packed(t, packet, err), testTags, testNames)
	if !ok || !slices.Equal(m.requested, []recordSet{subtypePTR, subtypePTR}) || m.node != nil {
		t.Errorf("decoded as %+v", m)
	}
	if m, ok := decode(packet, []string{"other"}, []names{namesOf("other", id.PeerID{})}); ok || containsTag(packet, []string{"other"}) {
		t.Errorf("another network decodes %+v", m)
	}
}

func TestResponseRoundTrip(t *testing.T) {
	t.Parallel()
	for _, n := range []*nodeInfo{testNodeInfo(), {peer: id.PeerID{9}, quic: 1, ips: []netip.Addr{netip.MustParseAddr("10.0.0.5")}}} {
		packet, err := n.encodeResponse(testTags[1], announced, recordTTL)
		m, ok := decode(packed(t, packet, err), testTags, testNames)
		if !ok || m.tag != 1 || !reflect.DeepEqual(m.node, n) {
			t.Errorf("%+v decodes as %+v", n, m.node)
		}
		if len(packet) > 512 {
			t.Errorf("response has %d bytes, want at most 512", len(packet))
		}
		if _, ok := decode(packet, testTags[:1], testNames[:1]); ok {
			t.Error("accepted a node of another network")
		}
	}
	packet, err := testNodeInfo().encodeResponse(testTags[0], announced, 0)
	if m, ok := decode(packed(t, packet, err), testTags, testNames); ok {
		t.Errorf("a withdrawal decodes as %+v", m.node)
	}
}

// A response has all the records that standard tools such as avahi-browse -r need.
func TestResponseFollowsDNSSD(t *testing.T) {
	t.Parallel()
	packet, err := testNodeInfo().encodeResponse("tag", announced, recordTTL)
	var m dnsmessage.Message
	if err := m.Unpack(packed(t, packet, err)); err != nil {
		t.Fatal(err)
	}
	const name = "tag-0102030000000000"
	var got []string
	for _, r := range append(m.Answers, m.Additionals...) {
		text := r.Header.Name.String() + " "
		switch b := r.Body.(type) {
		case *dnsmessage.PTRResource:
			text += b.PTR.String()
		case *dnsmessage.SRVResource:
			text += b.Target.String()
		case *dnsmessage.TXTResource:
			text += strings.Join(b.TXT, " ")
		default:
			text += r.Header.Type.String()
		}
		got = append(got, text)
	}
	want := []string{
		"_tag._sub._mosaik._tcp.local. " + name + "._mosaik._tcp.local.",
		"_mosaik._tcp.local. " + name + "._mosaik._tcp.local.",
		name + "._mosaik._tcp.local. " + name + ".local.",
		name + "._mosaik._tcp.local. id=" + testNodeInfo().peer.String() + " tcp=4001 quic=4002",
		name + ".local. TypeA", name + ".local. TypeAAAA", name + ".local. TypeAAAA",
	}
	if !m.Response || !m.Authoritative || !slices.Equal(got, want) {
		t.Errorf("the response has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// FuzzDecode checks that no packet makes decode panic or return an invalid message.
func FuzzDecode(f *testing.F) {
	ask, err := encodeQuery(testTags)
	f.Add(packed(f, ask, err))
	answer, err := testNodeInfo().encodeResponse(testTags[0], announced, recordTTL)
	f.Add(packed(f, answer, err))
	f.Add(answer[:len(answer)/2])
	f.Add(bytes.Repeat([]byte{0xc0, 12}, 4000)) // a name that refers to itself
	f.Add(append([]byte{0, 0, 0x84, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, make([]byte, maxPacketSize-12)...))
	f.Fuzz(func(t *testing.T, packet []byte) {
		containsTag(packet, testTags)
		m, ok := decode(packet, testTags, testNames)
		switch {
		case !ok:
		case len(m.requested) > len(testTags), m.node == nil && len(m.requested) == 0, m.node != nil && (m.node.peer.IsZero() || len(m.node.ips) > maxAddrs):
			t.Errorf("decoded as %+v", m)
		case m.node != nil: // a decoded node must survive a round trip
			again, err := m.node.encodeResponse(testTags[m.tag], announced, recordTTL)
			if got, ok := decode(packed(t, again, err), testTags, testNames); !ok || !reflect.DeepEqual(got, m) {
				t.Errorf("%+v becomes %+v", m.node, got.node)
			}
		}
	})
}
