package mdns

import (
	"strings"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mosaik-go/mosaik/id"
)

// serviceTypes is the name under which browsers enumerate the service types of a link (RFC 6763, section 9).
const serviceTypes = "_services._dns-sd._udp.local."

// recordSet is a set of the DNS records that a node has for one tag.
type recordSet uint8

const (
	subtypePTR recordSet = 1 << iota // the record that nodes query for
	servicePTR                       // the record that browsers query for
	serviceTypePTR
	instanceSRV
	instanceTXT
	hostAddrs // A and AAAA, which are sent together (RFC 6762, section 6.2)

	// announced is the set of records that a node announces and withdraws. It excludes the service type, which all
	// nodes share.
	announced = subtypePTR | servicePTR
)

// names holds the DNS names of a node for one tag.
type names struct{ subtype, instance, host string }

func namesOf(tag string, peer id.PeerID) names {
	label := tag + "-" + peer.String()[:instanceIDLen]
	return names{subtypeName(tag), label + "." + service, label + ".local."}
}

// matching returns the node's records that match a name and type.
func (n names) matching(name string, kind dnsmessage.Type) (set recordSet) {
	for _, r := range [...]struct {
		name string
		kind dnsmessage.Type
		set  recordSet
	}{
		{n.subtype, dnsmessage.TypePTR, subtypePTR},
		{service, dnsmessage.TypePTR, servicePTR},
		{serviceTypes, dnsmessage.TypePTR, serviceTypePTR},
		{n.instance, dnsmessage.TypeSRV, instanceSRV},
		{n.instance, dnsmessage.TypeTXT, instanceTXT},
		{n.host, dnsmessage.TypeA, hostAddrs},
		{n.host, dnsmessage.TypeAAAA, hostAddrs},
	} {
		if (kind == r.kind || kind == dnsmessage.TypeALL) && strings.EqualFold(name, r.name) {
			set |= r.set
		}
	}
	return set
}

// isQuery reports whether a packet has the header of a standard query.
func isQuery(packet []byte) bool { return len(packet) > 2 && packet[2]&0xf8 == 0 }

// decodeQuery returns the requested records for each of the node's tags, or nil if the query matches none.
func decodeQuery(packet []byte, own []names) (requested []recordSet) {
	var p dnsmessage.Parser
	if _, err := p.Start(packet); err != nil {
		return nil
	}
	for range maxRecords {
		q, err := p.Question()
		if err != nil {
			break
		}
		name := q.Name.String()
		for i, n := range own {
			if set := n.matching(name, q.Type); set != 0 {
				if requested == nil {
					requested = make([]recordSet, len(own))
				}
				requested[i] |= set
			}
		}
	}
	if requested != nil {
		dropKnownAnswers(&p, own, requested)
	}
	return requested
}

// dropKnownAnswers removes the PTR records that the querier lists with at least half of their TTL left (RFC 6762,
// section 7.1). A running browser repeats its query, and only new nodes should respond.
func dropKnownAnswers(p *dnsmessage.Parser, own []names, requested []recordSet) {
	for range maxRecords {
		h, err := p.AnswerHeader()
		if err != nil {
			return
		}
		if h.Type != dnsmessage.TypePTR || h.TTL < recordTTL/2 {
			if p.SkipAnswer() != nil {
				return
			}
			continue
		}
		r, err := p.PTRResource()
		if err != nil {
			return
		}
		name, target := h.Name.String(), r.PTR.String()
		for i, n := range own {
			set, want := n.matching(name, h.Type), n.instance
			if set == serviceTypePTR {
				want = service
			}
			if strings.EqualFold(target, want) {
				requested[i] &^= set
			}
		}
	}
}
