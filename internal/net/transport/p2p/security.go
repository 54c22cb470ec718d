package p2p

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
)

// certificateOption returns the option that makes a node's certificates valid at all times. By default, libp2p's
// certificates are valid from an hour before their creation, so a host whose clock is further behind rejects every
// peer. The certificate only carries the identity key, so its dates protect nothing.
func certificateOption() (libp2ptls.IdentityOption, error) {
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		return nil, err
	}
	return libp2ptls.WithCertTemplate(&x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{SerialNumber: serial.String()}, // RFC 5280, section 4.1.2.4: the issuer must not be empty
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC), // "no expiry" of RFC 5280, section 4.1.2.5
	}), nil
}

// keyExchanges lists the key exchanges for TCP. All releases support the first, which resists quantum computers.
// Without an explicit list, a client also generates a P-384 key that no peer uses, and the first such key takes several
// milliseconds.
var keyExchanges = []tls.CurveID{tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.CurveP384, tls.X25519, tls.CurveP256}

// tlsTransport is libp2p's TLS for TCP connections, with certificates that are valid at all times. libp2p's own
// transport has no option for that.
type tlsTransport struct {
	identity *libp2ptls.Identity
	self     peer.ID
}

func newTLSTransport(key crypto.PrivKey) (*tlsTransport, error) {
	self, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return nil, err
	}
	template, err := certificateOption()
	if err != nil {
		return nil, err
	}
	identity, err := libp2ptls.NewIdentity(key, template)
	return &tlsTransport{identity, self}, err
}

func (tt *tlsTransport) ID() protocol.ID { return libp2ptls.ID }

func (tt *tlsTransport) SecureInbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	t, err := acquireSlot(ctx, insecure)
	if err != nil {
		insecure.Close()
		return nil, err
	}
	defer t.release()
	return tt.secure(ctx, t, p, tls.Server)
}

func (tt *tlsTransport) SecureOutbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	return tt.secure(ctx, insecure, p, tls.Client)
}

// secure performs the TLS handshake, which also negotiates the multiplexer. It closes the connection on failure.
func (tt *tlsTransport) secure(ctx context.Context, insecure net.Conn, p peer.ID, side func(net.Conn, *tls.Config) *tls.Conn) (sec.SecureConn, error) {
	check := peerCheckOf(ctx)
	if check != nil {
		p = "" // accepts any peer
	}
	config, keys := tt.identity.ConfigForPeer(p)
	config.NextProtos = append([]string{string(yamux.ID)}, config.NextProtos...)
	config.CurvePreferences = keyExchanges
	c := &tlsConn{self: tt.self}
	config.VerifyConnection = func(tls.ConnectionState) (err error) {
		select {
		case c.key = <-keys: // libp2p has sent the key when it verified the certificate.
		default:
		}
		if c.key == nil {
			return errors.New("the handshake produced no key")
		}
		c.peer, err = peer.IDFromPublicKey(c.key)
		if err != nil || check == nil {
			return err
		}
		return check(c.peer)
	}
	c.Conn = side(insecure, config)
	if err := c.HandshakeContext(ctx); err != nil {
		insecure.Close()
		return nil, err
	}
	return c, nil
}

// tlsConn is a TLS connection between two authenticated peers.
type tlsConn struct {
	*tls.Conn
	self, peer peer.ID
	key        crypto.PubKey
}

func (c *tlsConn) LocalPeer() peer.ID             { return c.self }
func (c *tlsConn) RemotePeer() peer.ID            { return c.peer }
func (c *tlsConn) RemotePublicKey() crypto.PubKey { return c.key }
func (c *tlsConn) ConnState() network.ConnectionState {
	muxer := protocol.ID(c.ConnectionState().NegotiatedProtocol)
	if muxer != yamux.ID {
		return network.ConnectionState{}
	}
	return network.ConnectionState{StreamMultiplexer: muxer, UsedEarlyMuxerNegotiation: true}
}
