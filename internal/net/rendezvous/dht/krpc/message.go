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
	Query    Kind = 'q'
	Response Kind = 'r'
	Error    Kind = 'e' // a response with only an error code and message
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
		dst = m.appendBody(appendString(dst, "a"))
	case Error:
		dst = append(appendString(dst, "e"), 'l')
		dst = append(appendString(appendInt(dst, int64(m.Code)), m.Reason), 'e')
	}
	if m.SeenAt.IsValid() {
		dst = appendString(appendString(dst, "ip"), appendAddr(nil, m.SeenAt))
	}
	switch m.Kind {
	case Query:
		dst = appendString(appendString(dst, "q"), m.Method)
	case Response:
		dst = m.appendBody(appendString(dst, "r"))
	}
	if m.ReadOnly {
		dst = appendInt(appendString(dst, "ro"), 1)
	}
	dst = appendString(appendString(dst, "t"), m.Transaction)
	dst = appendString(appendString(dst, "y"), []byte{byte(m.Kind)})
	return append(dst, 'e')
}

// appendBody appends the arguments of a query or the return values of a response.
func (m *Message) appendBody(dst []byte) []byte {
	isQuery := m.Kind == Query
	dst = append(dst, 'd')
	dst = appendString(appendString(dst, "id"), m.ID[:])
	if isQuery && targetKey(m.Method) == "info_hash" {
		dst = appendString(appendString(dst, "info_hash"), m.Target[:])
	}
	if m.Item != nil {
		dst = appendString(appendString(dst, "k"), m.Item.Key[:])
	}
	if !isQuery && len(m.Nodes) > 0 {
		dst = appendNodes(appendString(dst, "nodes"), m.Nodes, false)
		if slices.ContainsFunc(m.Nodes, func(n Node) bool { return n.Addr.Addr().Unmap().Is6() }) {
			dst = appendNodes(appendString(dst, "nodes6"), m.Nodes, true)
		}
	}
	if m.Port > 0 {
		dst = appendInt(appendString(dst, "port"), int64(m.Port))
	}
	if i := m.Item; i != nil {
		if isQuery && len(i.Salt) > 0 {
			dst = appendString(appendString(dst, "salt"), i.Salt)
		}
		dst = appendInt(appendString(dst, "seq"), i.Seq)
		dst = appendString(appendString(dst, "sig"), i.Signature[:])
	}
	if isQuery && (m.Method == FindNode || m.Method == Get) {
		dst = appendString(appendString(dst, "target"), m.Target[:])
	}
	if len(m.Token) > 0 {
		dst = appendString(appendString(dst, "token"), m.Token)
	}
	if m.Item != nil {
		dst = append(appendString(dst, "v"), m.Item.Value...)
	}
	if len(m.Peers) > 0 {
		dst = append(appendString(dst, "values"), 'l')
		for _, p := range m.Peers {
			dst = appendString(dst, appendAddr(nil, p))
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
	var arguments, content, errorList []byte
	for key, v := range entries(all) {
		switch key {
		case "a":
			arguments = v
		case "e":
			errorList = v
		case "ip":
			if a, ok := parseAddr(parseString(v)); ok {
				m.SeenAt = a
			}
		case "q":
			m.Method = string(parseString(v))
		case "r":
			content = v
		case "ro":
			n, _ := parseInt(v)
			m.ReadOnly = n == 1
		case "t":
			m.Transaction = string(parseString(v))
		case "y":
			if k := parseString(v); len(k) == 1 {
				m.Kind = Kind(k[0])
			}
		}
	}
	switch {
	case m.Transaction == "":
		return Message{}, fmt.Errorf("%w: no transaction", ErrMalformed)
	case m.Kind == Query:
		ok = m.readBody(arguments)
	case m.Kind == Response:
		ok = m.readBody(content)
	case m.Kind == Error:
		for v := range elements(errorList) {
			if n, isNumber := parseInt(v); isNumber {
				m.Code = int(n)
			} else {
				m.Reason = string(parseString(v))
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
			m.Nodes = append(m.Nodes, parseNodes(parseString(v), compact4)...)
		case "nodes6":
			m.Nodes = append(m.Nodes, parseNodes(parseString(v), compact6)...)
		case "port":
			if n, _ := parseInt(v); n > 0 && n <= 65535 {
				m.Port = uint16(n)
			}
		case "token":
			m.Token = parseString(v)
		case "values":
			for p := range elements(v) {
				if a, ok := parseAddr(parseString(p)); ok {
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
	b := parseString(value)
	if len(b) != len(x) {
		return false
	}
	copy(x[:], b)
	return true
}
