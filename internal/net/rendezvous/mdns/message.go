package mdns

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mosaik-go/mosaik/id"
)

const (
	service       = "_mosaik._tcp.local."
	recordTTL     = 120     // seconds; RFC 6762, section 10, recommends this for host records
	cacheFlush    = 1 << 15 // class bit that marks a record as unique (RFC 6762, section 10.2)
	maxRecords    = 64      // records parsed per message; nodes send fewer than 20
	instanceIDLen = 16      // digits of the peer id in an instance name
	maxPacketSize = 9000    // bytes, RFC 6762, section 17
	maxAddrs      = 8       // addresses per node and link
	idKey         = "id="   // TXT key of the peer id
	tcpKey        = "tcp="  // TXT key of the TCP port
	quicKey       = "quic=" // TXT key of the QUIC port
)

// nodeInfo is the information that a node announces on a link.
type nodeInfo struct {
	peer      id.PeerID
	tcp, quic uint16       // ports; zero if the node does not listen
	ips       []netip.Addr // addresses of the interface, without zones
}

// message is the relevant content of a packet.
type message struct {
	requested []recordSet // requested records by tag; nil unless the packet is a query for this node
	tag       int         // index of the tag under which node was announced
	node      *nodeInfo
}

func subtypeName(tag string) string { return "_" + tag + "._sub." + service }

// encodeQuery returns a query for the nodes with the given tags.
func encodeQuery(tags []string) ([]byte, error) {
	var m dnsmessage.Message
	for _, tag := range tags {
		m.Questions = append(m.Questions, dnsmessage.Question{
			Name: dnsmessage.MustNewName(subtypeName(tag)), Type: dnsmessage.TypePTR, Class: dnsmessage.ClassINET,
		})
	}
	return m.Pack()
}

// encodeResponse returns a response with the records in set. A response that names the node also includes its SRV, TXT
// and address records (RFC 6763, section 12). A TTL of zero withdraws the records.
func (n *nodeInfo) encodeResponse(tag string, set recordSet, ttl uint32) ([]byte, error) {
	m := dnsmessage.Message{Response: true, Authoritative: true}
	var additional recordSet
	if set&(subtypePTR|servicePTR|instanceSRV) != 0 {
		additional = instanceSRV | instanceTXT | hostAddrs
	}
	add := func(which recordSet, name string, class dnsmessage.Class, body dnsmessage.ResourceBody) {
		header := dnsmessage.ResourceHeader{Name: dnsmessage.MustNewName(name), Class: dnsmessage.ClassINET | class, TTL: ttl}
		if set&which != 0 {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: body})
		} else if additional&which != 0 {
			m.Additionals = append(m.Additionals, dnsmessage.Resource{Header: header, Body: body})
		}
	}
	text := []string{idKey + n.peer.String()}
	if n.tcp != 0 {
		text = append(text, tcpKey+strconv.Itoa(int(n.tcp)))
	}
	if n.quic != 0 {
		text = append(text, quicKey+strconv.Itoa(int(n.quic)))
	}
	own := namesOf(tag, n.peer)
	instance := &dnsmessage.PTRResource{PTR: dnsmessage.MustNewName(own.instance)}
	add(subtypePTR, own.subtype, 0, instance) // nodes expect it before the TXT record
	add(servicePTR, service, 0, instance)
	add(serviceTypePTR, serviceTypes, 0, &dnsmessage.PTRResource{PTR: dnsmessage.MustNewName(service)})
	add(instanceSRV, own.instance, cacheFlush, &dnsmessage.SRVResource{Port: cmp.Or(n.tcp, n.quic), Target: dnsmessage.MustNewName(own.host)})
	add(instanceTXT, own.instance, cacheFlush, &dnsmessage.TXTResource{TXT: text})
	for _, ip := range n.ips {
		var body dnsmessage.ResourceBody = &dnsmessage.AAAAResource{AAAA: ip.As16()}
		if ip.Is4() {
			body = &dnsmessage.AResource{A: ip.As4()}
		}
		add(hostAddrs, own.host, cacheFlush, body)
	}
	return m.Pack()
}

// containsTag reports whether a packet contains any of the tags. It cheaply filters out the unrelated responses that
// make up most traffic on a link.
func containsTag(packet []byte, tags []string) bool {
	return slices.ContainsFunc(tags, func(tag string) bool { return bytes.Contains(packet, []byte(tag)) })
}

// decode parses a packet for a node with the given tags. own holds the node's names for each tag. It returns false if
// the packet is irrelevant.
func decode(packet []byte, tags []string, own []names) (m message, ok bool) {
	if isQuery(packet) {
		m.requested = decodeQuery(packet, own)
		return m, m.requested != nil
	}
	var p dnsmessage.Parser
	if h, err := p.Start(packet); err != nil || !h.Response {
		return m, false
	}
	err := m.readAnswers(&p, tags)
	return m, err == nil && m.node != nil
}

func equalNames(a, b dnsmessage.Name) bool { return bytes.Equal(a.Data[:a.Length], b.Data[:b.Length]) }

// tagIndex returns the index of the tag whose subtype is name, or -1.
func tagIndex(name dnsmessage.Name, tags []string) int {
	return slices.IndexFunc(tags, func(tag string) bool { return string(name.Data[:name.Length]) == subtypeName(tag) })
}

// readAnswers reads the first node that a response describes. Nodes send a separate response for each tag.
func (m *message) readAnswers(p *dnsmessage.Parser, tags []string) error {
	if err := p.SkipAllQuestions(); err != nil {
		return err
	}
	var instance dnsmessage.Name
	var n nodeInfo
	found := false
	left := maxRecords
	for _, section := range []struct {
		header func() (dnsmessage.ResourceHeader, error)
		skip   func() error
	}{{p.AnswerHeader, p.SkipAnswer}, {p.AuthorityHeader, p.SkipAuthority}, {p.AdditionalHeader, p.SkipAdditional}} {
		for ; ; left-- {
			h, err := section.header()
			if err == dnsmessage.ErrSectionDone {
				break
			}
			if err != nil || left == 0 {
				return err
			}
			switch i := tagIndex(h.Name, tags); {
			case h.Type == dnsmessage.TypePTR && i >= 0 && h.TTL > 0 && !found:
				r, err := p.PTRResource()
				if err != nil {
					return err
				}
				instance, m.tag, found = r.PTR, i, true
			case h.Type == dnsmessage.TypeTXT && found && m.node == nil && equalNames(h.Name, instance):
				r, err := p.TXTResource()
				if err != nil {
					return err
				}
				if n.readTXT(r.TXT) {
					m.node = &n
				}
			case h.Type == dnsmessage.TypeA && len(n.ips) < maxAddrs:
				r, err := p.AResource()
				if err != nil {
					return err
				}
				n.ips = append(n.ips, netip.AddrFrom4(r.A))
			case h.Type == dnsmessage.TypeAAAA && len(n.ips) < maxAddrs:
				r, err := p.AAAAResource()
				if err != nil {
					return err
				}
				n.ips = append(n.ips, netip.AddrFrom16(r.AAAA).Unmap())
			default:
				if err := section.skip(); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// readTXT parses a TXT record and reports whether it has a peer id and a port. It ignores unknown keys.
func (n *nodeInfo) readTXT(all []string) bool {
	for _, text := range all {
		if value, ok := strings.CutPrefix(text, idKey); ok {
			n.peer, _ = id.ParsePeerID(value)
		} else if value, ok := strings.CutPrefix(text, tcpKey); ok {
			n.tcp = parsePort(value)
		} else if value, ok := strings.CutPrefix(text, quicKey); ok {
			n.quic = parsePort(value)
		}
	}
	return !n.peer.IsZero() && (n.tcp != 0 || n.quic != 0)
}

func parsePort(text string) uint16 {
	n, _ := strconv.ParseUint(text, 10, 16)
	return uint16(n)
}
