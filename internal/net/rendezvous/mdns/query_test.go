package mdns

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

func query(t *testing.T, name string, kind dnsmessage.Type, known ...dnsmessage.Resource) []byte {
	m := dnsmessage.Message{Answers: known, Questions: []dnsmessage.Question{
		{Name: dnsmessage.MustNewName("_ipp._tcp.local."), Type: dnsmessage.TypePTR, Class: dnsmessage.ClassINET},
		{Name: dnsmessage.MustNewName(name), Type: kind, Class: dnsmessage.ClassINET},
	}}
	packet, err := m.Pack()
	return packed(t, packet, err)
}

// A node responds to a query for any of its records.
func TestQueries(t *testing.T) {
	t.Parallel()
	own := testNames[0]
	for _, c := range []struct {
		name                 string
		kind                 dnsmessage.Type
		answers, additionals string
	}{
		{own.subtype, dnsmessage.TypePTR, "PTR", "SRV TXT A AAAA AAAA"},
		{service, dnsmessage.TypePTR, "PTR", "SRV TXT A AAAA AAAA"},
		{"_Mosaik._TCP.local.", dnsmessage.TypeALL, "PTR", "SRV TXT A AAAA AAAA"},
		{serviceTypes, dnsmessage.TypePTR, "PTR", ""},
		{own.instance, dnsmessage.TypeSRV, "SRV", "TXT A AAAA AAAA"},
		{own.instance, dnsmessage.TypeTXT, "TXT", ""},
		{own.instance, dnsmessage.TypeALL, "SRV TXT", "A AAAA AAAA"},
		{strings.ToUpper(own.host), dnsmessage.TypeA, "A AAAA AAAA", ""},
		{own.host, dnsmessage.TypeAAAA, "A AAAA AAAA", ""},
		{own.host, dnsmessage.TypeSRV, "", ""},
		{testTags[0] + "-ffffffffffffffff." + service, dnsmessage.TypeSRV, "", ""},
		{subtypeName("other"), dnsmessage.TypePTR, "", ""},
	} {
		var response dnsmessage.Message
		if m, ok := decode(query(t, c.name, c.kind), testTags, testNames); ok {
			packet, err := testNodeInfo().encodeResponse(testTags[0], m.requested[0], recordTTL)
			if err := response.Unpack(packed(t, packet, err)); err != nil {
				t.Fatal(err)
			}
		}
		types := func(section []dnsmessage.Resource) string {
			var out []string
			for _, r := range section {
				out = append(out, strings.TrimPrefix(r.Header.Type.String(), "Type"))
			}
			return strings.Join(out, " ")
		}
		otherName := func(r dnsmessage.Resource) bool { return !strings.EqualFold(r.Header.Name.String(), c.name) }
		if types(response.Answers) != c.answers || types(response.Additionals) != c.additionals || slices.ContainsFunc(response.Answers, otherName) {
			t.Errorf("%s %v: answers %v, additionals %q", c.name, c.kind, response.Answers, types(response.Additionals))
		}
	}
}

func TestKnownAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, target string
		ttl          uint32
		want         []recordSet
	}{
		{service, testNames[0].instance, recordTTL / 2, []recordSet{0, servicePTR}},
		{service, testNames[0].instance, recordTTL/2 - 1, []recordSet{servicePTR, servicePTR}},
		{serviceTypes, service, recordTTL, []recordSet{0, 0}},
		{serviceTypes, "_ipp._tcp.local.", recordTTL, []recordSet{serviceTypePTR, serviceTypePTR}},
	} {
		known := dnsmessage.Resource{
			Header: dnsmessage.ResourceHeader{Name: dnsmessage.MustNewName(c.name), Class: dnsmessage.ClassINET, TTL: c.ttl},
			Body:   &dnsmessage.PTRResource{PTR: dnsmessage.MustNewName(c.target)},
		}
		if got := decodeQuery(query(t, c.name, dnsmessage.TypePTR, known), testNames); !slices.Equal(got, c.want) {
			t.Errorf("%s is known as %s for %d s: got %v, want %v", c.name, c.target, c.ttl, got, c.want)
		}
	}
}

// The responses of other nodes do not replace this node's response to a browser.
func TestBrowserGetsEveryNode(t *testing.T) {
	t.Parallel()
	var r pendingResponse
	r.onQuery(t0, 10, 0)
	if !r.at.IsZero() {
		t.Error("a response without records is due")
	}
	r.onQuery(t0, 10, subtypePTR)
	r.onQuery(t0, 10, servicePTR)
	for range suppressThreshold {
		r.onOtherResponse()
	}
	if r.at.IsZero() || r.set != servicePTR {
		t.Errorf("the pending response is %+v", r)
	}
}
