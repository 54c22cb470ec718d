package krpc

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// MaxPacket is the size of the largest packet that Decode accepts, in bytes. DHT nodes keep responses below 1,500
// bytes.
const MaxPacket = 4096

// ErrMalformed reports that a packet is not a valid KRPC message.
var ErrMalformed = errors.New("krpc: malformed packet")

// Kind is the type of a message.
type Kind byte

// Message types.
const (
	Query  Kind = 'q'
	Answer Kind = 'r'
	Refuse Kind = 'e' // a response with only an error code and message
)

// Query methods.
const (
	Ping         = "ping"
	FindNode     = "find_node"
	GetPeers     = "get_peers"
	AnnouncePeer = "announce_peer"
	Get          = "get"
	Put          = "put"
)

// Message is a query, a response or an error. Fields that the message lacks are zero.
type Message struct {
	Transaction string // chosen by the sender of a query and echoed in the response
	Kind        Kind
	Method      string // set in queries
	ReadOnly    bool   // the sender does not serve queries (BEP 43)

	ID     ID     // the sender's node id
	Target ID     // the key to look up or store under
	Port   uint16 // the announced port; required for announce_peer
	Token  []byte // write token from a response; required for announce_peer and put

	Nodes []Node           // nodes that are closer to the target
	Peers []netip.AddrPort // peers announced for the target
	Item  *Item            // the item that is stored, or is to be stored, for the target

	SeenAt netip.AddrPort // in a response, the source address of the query (BEP 42)

	Code   int    // error code
	Reason string // error message
}

// targetKey returns the dictionary key under which a method sends its target.
func targetKey(method string) string {
	if method == GetPeers || method == AnnouncePeer {
		return "info_hash"
	}
	return "target"
}

// Append appends the encoded message to dst. Dictionary keys are sorted, as bencoding requires.
func (m *Message) Append(dst []byte) []byte {
	dst = append(dst, 'd')
	switch m.Kind {
	case Query:
		dst = m.appendBody(appendText(dst, "a"))
	case Refuse:
		dst = append(appendText(dst, "e"), 'l')
		dst = append(appendText(appendNumber(dst, int64(m.Code)), m.Reason), 'e')
	}
	if m.SeenAt.IsValid() {
		dst = appendText(appendText(dst, "ip"), appendAddr(nil, m.SeenAt))
	}
	switch m.Kind {
	case Query:
		dst = appendText(appendText(dst, "q"), m.Method)
	case Answer:
		dst = m.appendBody(appendText(dst, "r"))
	}
	if m.ReadOnly {
		dst = appendNumber(appendText(dst, "ro"), 1)
	}
	dst = appendText(appendText(dst, "t"), m.Transaction)
	dst = appendText(appendText(dst, "y"), []byte{byte(m.Kind)})
	return append(dst, 'e')
}

// appendBody appends the arguments of a query or the return values of a response.
func (m *Message) appendBody(dst []byte) []byte {
	asks := m.Kind == Query
	dst = append(dst, 'd')
	dst = appendText(appendText(dst, "id"), m.ID[:])
	if asks && targetKey(m.Method) == "info_hash" {
		dst = appendText(appendText(dst, "info_hash"), m.Target[:])
	}
	if m.Item != nil {
		dst = appendText(appendText(dst, "k"), m.Item.Key[:])
	}
	if !asks && len(m.Nodes) > 0 {
		dst = appendNodes(appendText(dst, "nodes"), m.Nodes, false)
		if slices.ContainsFunc(m.Nodes, func(n Node) bool { return n.Addr.Addr().Unmap().Is6() }) {
			dst = appendNodes(appendText(dst, "nodes6"), m.Nodes, true)
		}
	}
	if m.Port > 0 {
		dst = appendNumber(appendText(dst, "port"), int64(m.Port))
	}
	if i := m.Item; i != nil {
		if asks && len(i.Salt) > 0 {
			dst = appendText(appendText(dst, "salt"), i.Salt)
		}
		dst = appendNumber(appendText(dst, "seq"), i.Seq)
		dst = appendText(appendText(dst, "sig"), i.Signature[:])
	}
	if asks && (m.Method == FindNode || m.Method == Get) {
		dst = appendText(appendText(dst, "target"), m.Target[:])
	}
	if len(m.Token) > 0 {
		dst = appendText(appendText(dst, "token"), m.Token)
	}
	if m.Item != nil {
		dst = append(appendText(dst, "v"), m.Item.Value...)
	}
	if len(m.Peers) > 0 {
		dst = append(appendText(dst, "values"), 'l')
		for _, p := range m.Peers {
			dst = appendText(dst, appendAddr(nil, p))
		}
		dst = append(dst, 'e')
	}
	return append(dst, 'e')
}

// Decode parses a packet. The token and item of the result alias the packet. Implementations differ in what they send,
// so fields that are missing or have the wrong type stay zero. Decode returns ErrMalformed if the packet is oversized,
// is not a bencoded dictionary, or lacks a type, a transaction id or a required sender id.
func Decode(packet []byte) (m Message, err error) {
	all, rest, ok := next(packet)
	if !ok || all[0] != 'd' || len(rest) > 0 || len(packet) > MaxPacket {
		return Message{}, ErrMalformed
	}
	var arguments, content, refusal []byte
	for key, v := range entries(all) {
		switch key {
		case "a":
			arguments = v
		case "e":
			refusal = v
		case "ip":
			if a, ok := addrOf(text(v)); ok {
				m.SeenAt = a
			}
		case "q":
			m.Method = string(text(v))
		case "r":
			content = v
		case "ro":
			n, _ := number(v)
			m.ReadOnly = n == 1
		case "t":
			m.Transaction = string(text(v))
		case "y":
			if k := text(v); len(k) == 1 {
				m.Kind = Kind(k[0])
			}
		}
	}
	switch {
	case m.Transaction == "":
		return Message{}, fmt.Errorf("%w: no transaction", ErrMalformed)
	case m.Kind == Query:
		ok = m.readBody(arguments)
	case m.Kind == Answer:
		ok = m.readBody(content)
	case m.Kind == Refuse:
		for v := range elements(refusal) {
			if n, isNumber := number(v); isNumber {
				m.Code = int(n)
			} else {
				m.Reason = string(text(v))
			}
		}
	default:
		return Message{}, fmt.Errorf("%w: unknown message type", ErrMalformed)
	}
	if !ok {
		return Message{}, fmt.Errorf("%w: no sender", ErrMalformed)
	}
	return m, nil
}

func (m *Message) readBody(dict []byte) (hasID bool) {
	var item Item
	var parts itemParts
	for key, v := range entries(dict) {
		switch key {
		case "id":
			hasID = m.ID.read(v)
		case "info_hash", "target":
			m.Target.read(v)
		case "nodes":
			m.Nodes = append(m.Nodes, nodesOf(text(v), compact4)...)
		case "nodes6":
			m.Nodes = append(m.Nodes, nodesOf(text(v), compact6)...)
		case "port":
			if n, _ := number(v); n > 0 && n <= 65535 {
				m.Port = uint16(n)
			}
		case "token":
			m.Token = text(v)
		case "values":
			for p := range elements(v) {
				if a, ok := addrOf(text(p)); ok {
					m.Peers = append(m.Peers, a)
				}
			}
		default:
			parts |= item.read(key, v)
		}
	}
	if parts == allParts {
		m.Item = &item
	}
	return hasID
}

func (x *ID) read(value []byte) bool {
	b := text(value)
	if len(b) != len(x) {
		return false
	}
	copy(x[:], b)
	return true
}
