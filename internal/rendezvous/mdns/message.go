package mdns

import (
	"bytes"
	"cmp"
	"net/netip"
	"strconv"
	"strings"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mosaik-go/mosaik/id"
)

const (
	service    = "_mosaik._tcp.local."
	recordLife = 120     // seconds that others may keep a record, as RFC 6762, section 10, has it for hosts
	unique     = 1 << 15 // in the class of a record: there is no other of this name and type
	recordsMax = 64      // that are looked at in one message; nodes send less than 20
	instanceID = 16      // digits of the identity in a node's name
	packetMax  = 9000    // bytes, RFC 6762, section 17
	addrsMax   = 8       // addresses of a node on one link
	idKey      = "id="   // before the identity in a text record
	tcpKey     = "tcp="  // before the port of TCP
	quicKey    = "quic=" // before that of QUIC
)

// notice is what a node says of itself on a link.
type notice struct {
	peer      id.PeerID
	tcp, quic uint16       // ports; zero: none
	ips       []netip.Addr // of its interface, without zones
}

// message is what is of interest in a packet.
type message struct {
	asked []records // for each tag; nil: the packet is not a query for this node
	tag   int       // of the node
	node  *notice
}

func askedName(tag string) string { return "_" + tag + "._sub." + service }

// question returns the packet that asks for the nodes with these tags.
func question(tags []string) ([]byte, error) {
	var m dnsmessage.Message
	for _, tag := range tags {
		m.Questions = append(m.Questions, dnsmessage.Question{
			Name: dnsmessage.MustNewName(askedName(tag)), Type: dnsmessage.TypePTR, Class: dnsmessage.ClassINET,
		})
	}
	return m.Pack()
}

// answer returns a response with the records of a set. A response that names the node has its SRV, TXT and address records
// too (RFC 6763, section 12). A lifetime of zero makes it a goodbye.
func (n *notice) answer(tag string, set records, life uint32) ([]byte, error) {
	m := dnsmessage.Message{Header: dnsmessage.Header{Response: true, Authoritative: true}}
	var additional records
	if set&(subtypePTR|servicePTR|instanceSRV) != 0 {
		additional = instanceSRV | instanceTXT | hostAddrs
	}
	add := func(which records, name string, class dnsmessage.Class, body dnsmessage.ResourceBody) {
		header := dnsmessage.ResourceHeader{Name: dnsmessage.MustNewName(name), Class: dnsmessage.ClassINET | class, TTL: life}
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
	add(instanceSRV, own.instance, unique, &dnsmessage.SRVResource{Port: cmp.Or(n.tcp, n.quic), Target: dnsmessage.MustNewName(own.host)})
	add(instanceTXT, own.instance, unique, &dnsmessage.TXTResource{TXT: text})
	for _, ip := range n.ips {
		var body dnsmessage.ResourceBody = &dnsmessage.AAAAResource{AAAA: ip.As16()}
		if ip.Is4() {
			body = &dnsmessage.AResource{A: ip.As4()}
		}
		add(hostAddrs, own.host, unique, body)
	}
	return m.Pack()
}

// mentions reports whether a packet is about the network. Most responses on a link are not, and cost no more than
// this.
func mentions(packet []byte, tags []string) bool {
	for _, tag := range tags {
		if bytes.Contains(packet, []byte(tag)) {
			return true
		}
	}
	return false
}

// decode reads a packet for a node with the tags, and with the names own for these tags. It reports false if there is
// nothing of interest in it.
func decode(packet []byte, tags []string, own []names) (m message, ok bool) {
	if isQuery(packet) {
		m.asked = decodeQuery(packet, own)
		return m, m.asked != nil
	}
	var p dnsmessage.Parser
	if h, err := p.Start(packet); err != nil || !h.Response {
		return m, false
	}
	err := m.readAnswers(&p, tags)
	return m, err == nil && m.node != nil
}

func same(a, b dnsmessage.Name) bool { return bytes.Equal(a.Data[:a.Length], b.Data[:b.Length]) }

// tagIn returns whose service a name is, by its place among the tags, or -1.
func tagIn(name dnsmessage.Name, tags []string) int {
	for i, tag := range tags {
		if string(name.Data[:name.Length]) == askedName(tag) {
			return i
		}
	}
	return -1
}

// readAnswers reads the first node that a message describes. Nodes send a message for each tag.
func (m *message) readAnswers(p *dnsmessage.Parser, tags []string) error {
	if err := p.SkipAllQuestions(); err != nil {
		return err
	}
	var instance dnsmessage.Name
	var n notice
	found := false
	left := recordsMax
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
			switch i := tagIn(h.Name, tags); {
			case h.Type == dnsmessage.TypePTR && i >= 0 && h.TTL > 0 && !found:
				r, err := p.PTRResource()
				if err != nil {
					return err
				}
				instance, m.tag, found = r.PTR, i, true
			case h.Type == dnsmessage.TypeTXT && found && m.node == nil && same(h.Name, instance):
				r, err := p.TXTResource()
				if err != nil {
					return err
				}
				if n.readText(r.TXT) {
					m.node = &n
				}
			case h.Type == dnsmessage.TypeA && len(n.ips) < addrsMax:
				r, err := p.AResource()
				if err != nil {
					return err
				}
				n.ips = append(n.ips, netip.AddrFrom4(r.A))
			case h.Type == dnsmessage.TypeAAAA && len(n.ips) < addrsMax:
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

// readText reads a text record, and reports whether it says who can be dialled where. Keys that are not known here do
// not matter.
func (n *notice) readText(all []string) bool {
	for _, text := range all {
		if value, ok := strings.CutPrefix(text, idKey); ok {
			n.peer, _ = id.ParsePeerID(value)
		} else if value, ok := strings.CutPrefix(text, tcpKey); ok {
			n.tcp = port(value)
		} else if value, ok := strings.CutPrefix(text, quicKey); ok {
			n.quic = port(value)
		}
	}
	return !n.peer.IsZero() && (n.tcp != 0 || n.quic != 0)
}

func port(text string) uint16 {
	n, _ := strconv.ParseUint(text, 10, 16)
	return uint16(n)
}
