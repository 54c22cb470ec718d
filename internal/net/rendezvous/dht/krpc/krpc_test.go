package krpc

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
)

// These are the examples of BEP 5, with port in place of implied_port.
func TestBEP5Examples(t *testing.T) {
	t.Parallel()
	querier, node := ID([]byte("abcdefghij0123456789")), ID([]byte("mnopqrstuvwxyz123456"))
	for packet, want := range map[string]Message{
		"d1:ad2:id20:abcdefghij0123456789e1:q4:ping1:t2:aa1:y1:qe":                                                                          {Kind: Query, Method: Ping, ID: querier},
		"d1:rd2:id20:mnopqrstuvwxyz123456e1:t2:aa1:y1:re":                                                                                   {Kind: Response, ID: node},
		"d1:ad2:id20:abcdefghij01234567896:target20:mnopqrstuvwxyz123456e1:q9:find_node1:t2:aa1:y1:qe":                                      {Kind: Query, Method: FindNode, ID: querier, Target: node},
		"d1:ad2:id20:abcdefghij01234567899:info_hash20:mnopqrstuvwxyz123456e1:q9:get_peers1:t2:aa1:y1:qe":                                   {Kind: Query, Method: GetPeers, ID: querier, Target: node},
		"d1:rd2:id20:abcdefghij01234567895:token8:aoeusnth6:valuesl6:axje.u6:idhtnmee1:t2:aa1:y1:re":                                        {Kind: Response, ID: querier, Token: []byte("aoeusnth"), Peers: []netip.AddrPort{netip.MustParseAddrPort("97.120.106.101:11893"), netip.MustParseAddrPort("105.100.104.116:28269")}},
		"d1:ad2:id20:abcdefghij01234567899:info_hash20:mnopqrstuvwxyz1234564:porti6881e5:token8:aoeusnthe1:q13:announce_peer1:t2:aa1:y1:qe": {Kind: Query, Method: AnnouncePeer, ID: querier, Target: node, Port: 6881, Token: []byte("aoeusnth")},
		"d1:eli201e23:A Generic Error Ocurrede1:t2:aa1:y1:ee":                                                                               {Kind: Error, Code: 201, Reason: "A Generic Error Ocurred"},
	} {
		want.Transaction = "aa"
		if got, err := Decode([]byte(packet)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s decodes as\n%+v, %v; want\n%+v", packet, got, err, want)
		}
		if got := string(want.Append(nil)); got != packet {
			t.Errorf("%+v encodes as\n%s, want\n%s", want, got, packet)
		}
	}
}

// These are the test vectors of BEP 44.
func TestBEP44Vectors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ salt, signature, target string }{
		{"", "305ac8aeb6c9c151fa120f120ea2cfb923564e11552d06a5d856091e5e853cff1260d3f39e4999684aa92eb73ffd136e6f4f3ecbfda0ce53a1608ecd7ae21f01",
			"4a533d47ec9c7d95b1ad75f576cffc641853b750"},
		{"foobar", "6834284b6b24c3204eb2fea824d82f88883a3d95e8b4a21b8c0ded553d17d17ddf9a8a7104b1258f30bed3787e6cb896fca78c58f8e03b5f18f14951a87d9a08",
			"411eba73b6f087ca51a3795d9c8c938d365e32c1"},
	} {
		i := Item{Salt: []byte(c.salt), Seq: 1, Value: []byte("12:Hello World!")}
		unhex(t, i.Key[:], "77ff84905a91936367c01360803104f92432fcd904a43511876df5cdf3e7e548")
		unhex(t, i.Signature[:], c.signature)
		if !i.Valid() || string(i.Data()) != "Hello World!" {
			t.Errorf("salt %q: valid item rejected", c.salt)
		}
		if got := TargetOf(i.Key[:], i.Salt).String(); got != c.target {
			t.Errorf("salt %q: target %s, want %s", c.salt, got, c.target)
		}
		i.Seq++
		if i.Valid() {
			t.Errorf("salt %q: accepted an item with a modified sequence number", c.salt)
		}
	}
}

func unhex(t *testing.T, dst []byte, digits string) {
	t.Helper()
	if n, err := hex.Decode(dst, []byte(digits)); err != nil || n != len(dst) {
		t.Fatal(n, err)
	}
}

// sample returns a response with nodes, peers and an item.
func sample() Message {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	return Message{
		Transaction: "\x00\xff", Kind: Response, ID: ID{1}, Token: []byte("token"),
		Nodes: []Node{{ID{2}, netip.MustParseAddrPort("192.0.2.1:1")}, {ID{3}, netip.MustParseAddrPort("[2001:db8::1]:65535")}},
		Peers: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.2:2"), netip.MustParseAddrPort("[2001:db8::2]:2")},
		Item:  NewItem(key, nil, []byte("data"), -5),
	}
}

func TestRoundTrip(t *testing.T) {
	t.Parallel()
	want := sample()
	got, err := Decode(want.Append(nil))
	if err != nil || !reflect.DeepEqual(got, want) || !got.Item.Valid() {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	want.Kind, want.Method, want.Nodes, want.Peers = Query, Put, nil, nil
	want.Item = NewItem(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), []byte("salt"), []byte("data"), 7)
	if got, err = Decode(want.Append(nil)); err != nil || !reflect.DeepEqual(got, want) || !got.Item.Valid() {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

// Malformed packets are rejected, and malformed optional fields are ignored.
func TestDecodeMalformedPackets(t *testing.T) {
	t.Parallel()
	const id = "2:id20:abcdefghij0123456789"
	for _, bad := range []string{
		"", "d", "de", "le", "i5e", "4:spam", "x",
		"d1:y1:re", "d1:t2:aae", "d1:t2:aa1:y1:re", "d1:t2:aa1:y1:ze", "d1:rd2:id3:abce1:t2:aa1:y1:re",
		"d1:rd" + id + "e1:t2:aa1:y1:re!", "d1:rd" + id + "e1:t2:aa1:y1:r",
		"d1:t134217727:", "d1:t99999999999999999999:aae", "d1:t-1:aae", "di5e1:te",
		strings.Repeat("l", 3000), strings.Repeat("d1:a", 900), strings.Repeat("l", 3000) + strings.Repeat("e", 3000),
		"d1:rd" + id + "5:token4090:" + strings.Repeat("x", 4090) + "e1:t2:aa1:y1:re",
	} {
		if m, err := Decode([]byte(bad)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%.40q decodes as %.200v, %v", bad, m, err)
		}
	}
	for _, odd := range []string{
		"6:valuesl0:e", "6:valuesl0:5:abcde7:abcdefgi5elee", "6:values6:axje.u", "5:nodes25:0123456789012345678901234", "5:token0:",
		"1:k32:0123456789012345678901234567890164:seq", "1:v0:", "3:seqi5e1:v0:", "4:porti65536e", "4:porti-1e", "5:nodes26:01234567890123456789abcd\x00\x00",
	} {
		m, err := Decode([]byte("d1:rd" + id + odd + "e1:t2:aa1:y1:re"))
		if err == nil && (len(m.Peers) > 0 || len(m.Nodes) > 0 || m.Item != nil || m.Port != 0) {
			t.Errorf("%q decodes as %+v", odd, m)
		}
	}
}

func FuzzDecode(f *testing.F) {
	all := sample()
	f.Add(all.Append(nil))
	f.Add([]byte("d1:ad2:id20:abcdefghij0123456789e1:q4:ping1:t2:aa1:y1:qe"))
	f.Add([]byte("d1:eli201e1:xe1:t2:aa1:y1:ee"))
	f.Fuzz(func(t *testing.T, packet []byte) {
		m, err := Decode(packet)
		if err != nil {
			return
		}
		if m.Item != nil {
			m.Item.Valid()
			m.Item.Data()
		}
		again := m.Append(nil)
		if len(again) > MaxPacket {
			return
		}
		if back, err := Decode(again); err != nil || !bytes.Equal(back.Append(nil), again) {
			t.Errorf("%q encodes as %q, which decodes as %+v, %v", packet, again, back, err)
		}
	})
}
