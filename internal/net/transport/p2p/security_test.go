package p2p

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/quic-go/quic-go"

	"github.com/mosaik-go/mosaik/id"
)

func identityOf(t *testing.T, name string) (crypto.PrivKey, peer.ID) {
	t.Helper()
	key, err := crypto.UnmarshalEd25519PrivateKey(keyOf(name))
	if err != nil {
		t.Fatal(err)
	}
	peerID, err := peer.IDFromPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return key, peerID
}

// Two hosts whose clocks are decades apart complete the handshake. The synctest clock starts in the year 2000.
func TestHandshakeWithAWrongClock(t *testing.T) {
	t.Parallel()
	serverKey, server := identityOf(t, "server")
	clientKey, client := identityOf(t, "client")
	today, err := newTLSTransport(serverKey)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		past, err := newTLSTransport(clientKey)
		if err != nil {
			t.Fatal(err)
		}
		near, far := net.Pipe()
		accepted := make(chan error, 1)
		go func() {
			c, err := today.SecureInbound(t.Context(), far, "")
			if err == nil && (c.RemotePeer() != client || c.LocalPeer() != server) {
				t.Errorf("the server talks to %v as %v", c.RemotePeer(), c.LocalPeer())
			}
			accepted <- err
		}()
		c, err := past.SecureOutbound(t.Context(), near, server)
		if err != nil {
			t.Fatalf("the client: %v", err)
		}
		if err := <-accepted; err != nil {
			t.Fatalf("the server: %v", err)
		}
		if c.RemotePeer() != server || c.ConnState().StreamMultiplexer == "" {
			t.Errorf("the client talks to %v, with the multiplexer %q", c.RemotePeer(), c.ConnState().StreamMultiplexer)
		}
		near.Close()
		far.Close()
	})
}

// QUIC certificates are also valid at all times.
func TestQUICCertificateNeverExpires(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), overQUIC)
	key, _ := identityOf(t, "client")
	identity, err := libp2ptls.NewIdentity(key)
	if err != nil {
		t.Fatal(err)
	}
	config, _ := identity.ConfigForPeer("")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	_, addr, err := manet.DialArgs(ma.StringCast(h.Addr().Addrs[0]))
	if err != nil {
		t.Fatal(err)
	}
	var state tls.ConnectionState
	eventually(t, "a connection", func() bool {
		c, err := quic.DialAddr(ctx, addr, config, nil)
		if err != nil {
			return false
		}
		state = c.ConnectionState().TLS
		c.CloseWithError(0, "")
		return true
	})
	if cert := state.PeerCertificates[0]; cert.NotBefore.Year() > 1970 || cert.NotAfter.Year() < 9999 {
		t.Errorf("valid from %v to %v", cert.NotBefore, cert.NotAfter)
	}
}
