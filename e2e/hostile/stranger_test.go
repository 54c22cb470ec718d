package hostile

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
	"github.com/libp2p/go-yamux/v5"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	negotiation      = "\x13/multistream/1.0.0\n\x0b/tls/1.0.0\n" // sent by both sides before TLS
	control          = "\x07hello/1"                              // header of the control stream
	maxControlFrame  = 4 << 10                                    // maximum size of a control frame in bytes
	frameReject      = 5                                          // first byte of a rejection frame, followed by a code
	handshakeTimeout = 10 * time.Second                           // limits the whole handshake
)

// stranger is a peer that does not know the network secret. It connects to nodes on loopback over raw TCP.
type stranger struct {
	id  id.PeerID
	tls *libp2ptls.Identity
}

func newStranger() (*stranger, error) {
	private, public, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		return nil, err
	}
	key, err := public.Raw()
	if err != nil {
		return nil, err
	}
	identity, err := libp2ptls.NewIdentity(private)
	return &stranger{id.PeerID(key), identity}, err
}

// secure negotiates the protocol and performs the TLS handshake as the given side.
func (s *stranger) secure(ctx context.Context, c net.Conn, side func(net.Conn, *tls.Config) *tls.Conn) (*tls.Conn, error) {
	if _, err := io.WriteString(c, negotiation); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(c, make([]byte, len(negotiation))); err != nil {
		return nil, err
	}
	config, _ := s.tls.ConfigForPeer(peer.ID(""))
	config.NextProtos = append([]string{"/yamux/1.0.0"}, config.NextProtos...)
	secured := side(c, config)
	return secured, secured.HandshakeContext(ctx)
}

func yamuxConfig() *yamux.Config {
	c := yamux.DefaultConfig()
	c.LogOutput, c.EnableKeepAlive = io.Discard, false
	return c
}

// controlStream is the control stream of a connection.
type controlStream struct {
	conn    net.Conn
	session *yamux.Session
	stream  *yamux.Stream
	in      *link.Reader
}

// dial opens a control stream to a node.
func (s *stranger) dial(ctx context.Context, addr string) (*controlStream, error) {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	raw.SetDeadline(time.Now().Add(handshakeTimeout))
	x := &controlStream{conn: raw}
	secured, err := s.secure(ctx, raw, tls.Client)
	if err == nil {
		x.session, err = yamux.Client(secured, yamuxConfig(), nil)
	}
	if err == nil {
		x.stream, err = x.session.OpenStream(ctx)
	}
	if err == nil {
		_, err = io.WriteString(x.stream, control)
	}
	if err != nil {
		x.close()
		return nil, err
	}
	x.in = link.NewReader(x.stream, maxControlFrame)
	return x, nil
}

func (s *controlStream) close() {
	if s.session != nil {
		s.session.Close()
	}
	s.conn.Close()
}

func (s *controlStream) writeFrame(frame []byte) error {
	_, err := s.stream.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

// readFrame returns a copy of the next frame. For a rejection, it also returns a *link.CloseError.
func (s *controlStream) readFrame() ([]byte, error) {
	b, err := s.in.Next()
	if err == nil && len(b) >= 5 && b[0] == frameReject {
		err = &link.CloseError{Code: link.Code(binary.BigEndian.Uint32(b[1:])), Remote: true}
	}
	return append([]byte(nil), b...), err
}

// attempt sends a hello and a proof to a node. It returns the rejection code, or CodeSuccess if the node accepts them.
func (s *stranger) attempt(ctx context.Context, addr string, hello, proof []byte) (link.Code, error) {
	x, err := s.dial(ctx, addr)
	if err != nil {
		return 0, err
	}
	defer x.close()
	for _, frame := range [][]byte{hello, proof} {
		if err := x.writeFrame(frame); err != nil {
			return 0, err
		}
		if _, err := x.readFrame(); err != nil {
			if rejection, ok := errors.AsType[*link.CloseError](err); ok {
				return rejection.Code, nil
			}
			return 0, err
		}
	}
	return link.CodeSuccess, nil
}

// helloTo returns a valid hello for the network.
func helloTo(network id.ID) []byte {
	b := append([]byte{1}, network[:]...)
	b = append(b, transport.SupportedVersions.Min, transport.SupportedVersions.Max)
	b = binary.BigEndian.AppendUint64(b, uint64(time.Now().UnixMilli())) // incarnation
	b = binary.BigEndian.AppendUint64(b, 1)                              // connection sequence number
	return append(b, randomBytes(32)...)
}

// randomProof returns a well-formed proof with random content.
func randomProof() []byte { return append([]byte{2}, randomBytes(32)...) }

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// socket returns the TCP address of a node on loopback.
func socket(addr id.PeerAddr) (string, error) {
	for _, a := range addr.Addrs {
		if p := strings.Split(a, "/"); len(p) == 5 && p[1] == "ip4" && p[2] == "127.0.0.1" && p[3] == "tcp" {
			return net.JoinHostPort(p[2], p[4]), nil
		}
	}
	return "", fmt.Errorf("%v has no TCP address on loopback", addr)
}
