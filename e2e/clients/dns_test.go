package clients

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// namedServer is a server on loopback whose URL has a host name. It responds to reads of a map, and closes each connection,
// so that every request needs an address.
type namedServer struct {
	*httptest.Server
	url         string // with the host name
	certificate atomic.Pointer[tls.Certificate]
	down        atomic.Bool  // it responds with 503
	requests    atomic.Int64 // that it has received, except for the first read of a script and its hedges
}

// startNamedServer serves HTTPS, or HTTP if certificate is nil.
func startNamedServer(t *testing.T, host string, certificate *tls.Certificate) *namedServer {
	s, scheme := new(namedServer), "http"
	s.certificate.Store(certificate)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/api/maps/first") {
			s.requests.Add(1)
		}
		if s.down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		io.WriteString(w, `{"network":"shop"}`)
	}))
	server.Config.SetKeepAlivesEnabled(false)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // The clients reject certificates.
	if certificate != nil {
		// A session ticket would let a client resume without seeing the current certificate.
		config := &tls.Config{SessionTicketsDisabled: true, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return s.certificate.Load(), nil
		}}
		server.Listener, scheme = tls.NewListener(server.Listener, config), "https"
	}
	server.Start()
	s.Server = server
	t.Cleanup(server.Close)
	s.url = fmt.Sprintf("%s://%s:%d", scheme, host, server.Listener.Addr().(*net.TCPAddr).Port)
	return s
}

// authorities is a PEM file with self-signed certificates.
type authorities string

func newAuthorities(t *testing.T) authorities {
	return authorities(filepath.Join(t.TempDir(), "ca.pem"))
}

// issue adds a certificate for a host to the file. It also covers 127.0.0.1, which must not count as proof of another name.
func (a authorities) issue(t *testing.T, host string) *tls.Certificate {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		DNSNames: []string{host}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	template.Subject.CommonName = host
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	check(t, err)
	file, err := os.OpenFile(string(a), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	check(t, err)
	defer file.Close()
	check(t, pem.Encode(file, &pem.Block{Type: "CERTIFICATE", Bytes: der}))
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

// startDNSScript starts a scenario of the script "dns". trust says how the client verifies certificates: with a "ca-file",
// with the "default" authorities of its runtime, or not at all.
func startDNSScript(t *testing.T, c client, urls string, ca authorities, trust string, args ...string) *proctest.Process {
	cmd := c.command(t, urls, "dns", append([]string{trust}, args...)...)
	cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN=the-token-of-the-shop")
	switch trust {
	case "ca-file":
		cmd.Env = append(cmd.Env, "MOSAIK_WEB_CA_FILE="+string(ca))
	case "default":
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+string(ca), "NODE_EXTRA_CA_CERTS="+string(ca))
	}
	script := proctest.Start(t, cmd)
	script.Expect("^resolved$")
	return script
}

// Over HTTPS, the clients fail over to a server that they have not used while the name server fails or is silent. With the
// nsswitch.conf of Fedora, glibc reports both as "no such name".
func TestFailoverWithoutDNS(t *testing.T) {
	tier.Need(t, tier.CI, "it starts many interpreters")
	eachClient(t, func(t *testing.T, c client) {
		for outage, trust := range map[string]string{"fails": "ca-file", "silent": "ca-file", "noname": "default"} {
			t.Run(outage, func(t *testing.T) {
				t.Parallel()
				ca := newAuthorities(t)
				first, second := startNamedServer(t, "a.test", ca.issue(t, "a.test")), startNamedServer(t, "b.test", ca.issue(t, "b.test"))
				script := startDNSScript(t, c, first.url+","+second.url, ca, trust, "failover", outage)
				first.down.Store(true)
				script.Send("read")
				script.Finish()
			})
		}
	})
}

// A name is deleted, and another service gets its address. That service receives no request, and thus no token.
func TestStaleAddress(t *testing.T) {
	tier.Need(t, tier.CI, "it starts many interpreters")
	eachClient(t, func(t *testing.T, c client) {
		for _, test := range []struct {
			name, trust string
			https       bool
		}{
			{"HTTP", "ca-file", false},
			{"CA file", "ca-file", true},
			{"default authorities", "default", true},
			{"no verification", "none", true},
			{"no verification of the name", "any-name", true},
		} {
			t.Run(test.name, func(t *testing.T) {
				t.Parallel()
				ca := newAuthorities(t)
				own, other := ca.issue(t, "shop.test"), ca.issue(t, "other.test")
				if !test.https {
					own = nil
				}
				server := startNamedServer(t, "shop.test", own)
				script := startDNSScript(t, c, server.url, ca, test.trust, "deleted", string(ca))
				server.certificate.Store(other)
				server.CloseClientConnections() // A connection that a hedge has left open would need no lookup.
				script.Send("read")
				script.Finish()
				if n := server.requests.Load(); n > 0 {
					t.Errorf("the other service has received %d requests", n)
				}
			})
		}
	})
}

// A dispatcher that may choose a proxy by the host name gets that name, also while the name server is down.
func TestProxyChoiceWithoutDNS(t *testing.T) {
	t.Parallel()
	ca := newAuthorities(t)
	server := startNamedServer(t, "shop.test", ca.issue(t, "shop.test"))
	startDNSScript(t, node, server.url, ca, "default", "dispatchers").Finish()
}
