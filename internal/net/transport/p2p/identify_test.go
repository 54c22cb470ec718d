package p2p

import (
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// fakeResolver is a resolver without SRV records.
type fakeResolver func(ctx context.Context, family, host string) ([]netip.Addr, error)

func (r fakeResolver) LookupNetIP(ctx context.Context, family, host string) ([]netip.Addr, error) {
	return r(ctx, family, host)
}

func (fakeResolver) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, errors.New("no such host")
}

func TestResolve(t *testing.T) {
	t.Parallel()
	dns := fakeResolver(func(_ context.Context, family, host string) (out []netip.Addr, err error) {
		names := map[string][]string{
			"both.example": {"10.0.0.1", "::ffff:10.0.0.1", "fd00::1", "fe80::1"},
			"far.example":  {"fe80::1"},
		}
		for _, text := range names[host] {
			ip := netip.MustParseAddr(text)
			if family == "ip" || (family == "ip4") == ip.Unmap().Is4() {
				out = append(out, ip)
			}
		}
		if host == "many.example" {
			for n := range byte(40) {
				out = append(out, netip.AddrFrom4([4]byte{10, 0, 1, n}))
			}
		}
		if out == nil {
			return nil, errors.New("no such host")
		}
		return out, nil
	})
	for address, want := range map[string]string{
		"10.0.0.5:7":                       "/ip4/10.0.0.5/tcp/7 /ip4/10.0.0.5/udp/7/quic-v1",
		"::1":                              "/ip6/::1/tcp/4001 /ip6/::1/udp/4001/quic-v1",
		"both.example":                     "/ip4/10.0.0.1/tcp/4001 /ip4/10.0.0.1/udp/4001/quic-v1, /ip6/fd00::1/tcp/4001 /ip6/fd00::1/udp/4001/quic-v1",
		"/ip4/10.0.0.5/tcp/7":              "/ip4/10.0.0.5/tcp/7",
		"[fe80::1%eth0]:7":                 "/ip6zone/eth0/ip6/fe80::1/tcp/7 /ip6zone/eth0/ip6/fe80::1/udp/7/quic-v1",
		"/ip6zone/eth0/ip6/fe80::1/tcp/7":  "/ip6zone/eth0/ip6/fe80::1/tcp/7",
		"/dns/both.example/tcp/7":          "/ip4/10.0.0.1/tcp/7, /ip6/fd00::1/tcp/7",
		"/dns6/both.example/udp/7/quic-v1": "/ip6/fd00::1/udp/7/quic-v1",
	} {
		sites, err := resolve(t.Context(), address, dns)
		var texts []string
		for _, s := range sites {
			texts = append(texts, strings.Join(s, " "))
		}
		if got := strings.Join(texts, ", "); err != nil || got != want {
			t.Errorf("%s: %s, %v; want %s", address, got, err, want)
		}
	}
	if sites, err := resolve(t.Context(), "many.example", dns); err != nil || len(sites) != maxSites {
		t.Errorf("a name with 40 addresses: %d, %v", len(sites), err)
	}
	for _, bad := range []string{"none.example", "far.example", "/ip4/10.0.0.1", "/dnsaddr/both.example/tcp/7", "_mosaik._tcp.example:7", "/ip4/10.0.0.1/udp", "a:b"} {
		if sites, err := resolve(t.Context(), bad, dns); err == nil {
			t.Errorf("%s is %v", bad, sites)
		}
	}
}

// A dial error is a single line without libp2p's peer IDs.
func TestDialFailureMessage(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h, other := openHost(t, network, ""), openHost(t, network, "")
	refused := "connection refused"
	if runtime.GOOS == "windows" {
		refused = " refused" // Windows and Wine have different texts.
	}
	for want, addrs := range map[string][]string{
		refused: {"/ip4/127.0.0.1/tcp/1"}, // No other test gets this port.
		"peer " + other.ID().Short() + " responds at 127.0.0.1:": other.Addr().Addrs,
	} {
		// Use a new key for each case, because a host remembers a peer's addresses.
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		a := id.PeerAddr{ID: id.PeerIDOf(key), Addrs: addrs}
		err = h.Connect(t.Context(), a)
		if !errors.Is(err, transport.ErrUnreachable) {
			t.Fatal(err)
		}
		if text := err.Error(); !strings.Contains(text, want) || strings.ContainsAny(text, "\n") || strings.Contains(text, "12D3") {
			t.Errorf("%q, want %q", text, want)
		}
	}
}

// Identify fails in time on a server that is not a node, whatever that server sends, and closes the connection.
func TestIdentifyNonNodeServers(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), "")
	for name, serve := range map[string]func(net.Conn){
		"silent": func(c net.Conn) { io.Copy(io.Discard, c) },
		"web": func(c net.Conn) {
			c.Read(make([]byte, 100))
			io.WriteString(c, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
			c.Close()
		},
		"endless": func(c net.Conn) {
			for {
				if _, err := c.Write(make([]byte, 1<<16)); err != nil {
					return
				}
			}
		},
		"slow": func(c net.Conn) {
			for {
				if _, err := c.Write([]byte{19}); err != nil {
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
		},
		"escapes": func(c net.Conn) {
			io.WriteString(c, "\x13/multistream/1.0.0\n")
			text := "\x1b[2J\x1b]0;evil\a" + strings.Repeat("x", 900) + "\n"
			c.Write(append([]byte{byte(len(text)&0x7f | 0x80), byte(len(text) >> 7)}, text...))
		},
		"echo": func(c net.Conn) { io.Copy(c, c) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				if c, err := l.Accept(); err == nil {
					serve(c)
					c.SetReadDeadline(time.Now().Add(10 * time.Second))
					io.Copy(io.Discard, c)
					c.Close()
				}
			}()
			_, port, _ := net.SplitHostPort(l.Addr().String())
			// Use only TCP, because another test may have this UDP port.
			sites, err := h.Resolve(t.Context(), "/ip4/127.0.0.1/tcp/"+port)
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			peerID, err := h.Identify(t.Context(), sites[0])
			if took := time.Since(start); !errors.Is(err, transport.ErrUnreachable) || took > dialTimeoutLocal+5*time.Second {
				t.Errorf("Identify = %v, %v after %v", peerID, err, took)
			}
			l.Close()
			<-ended
			if strings.ContainsAny(err.Error(), "\n\a\x1b") || len(err.Error()) > 400 {
				t.Errorf("the error is %q", err)
			}
		})
	}
}
