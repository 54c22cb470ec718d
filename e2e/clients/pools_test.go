//go:build linux

package clients

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Pools survive handlers that exit, crash, hang, block their process or start children.
func TestPools(t *testing.T) {
	tier.Need(t, tier.CI, "it starts many processes and waits for timeouts")
	t.Parallel()
	s := newStore(t, 1, "")
	for c, scenarios := range map[client]string{
		python: "threads processes recycling backlog results command silence",
		node:   "threads processes recycling backlog results orphans",
	} {
		for scenario := range strings.FieldsSeq(scenarios) {
			t.Run(c.program+"/"+scenario, func(t *testing.T) {
				t.Parallel()
				s.script(t, c, s.nodes[0].url, "pools", scenario).Finish()
			})
		}
	}
}

// A client reads its token and its CA file again when they are rejected. The server accepts the token in the file
// "accepted", which the script replaces.
func TestCredentialsChange(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		f, cmd := newLeaseFixture(t), c.command(t, "", "credentials")
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if token, _ := os.ReadFile(filepath.Join(cmd.Dir, "accepted")); r.Header.Get("Authorization") != "Bearer "+string(token) {
				http.Error(w, `{"code":"unauthenticated","message":"the token has expired","effect":"none"}`, http.StatusUnauthorized)
				return
			}
			r.Header.Del("Authorization")
			f.handler.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		public, private, _ := ed25519.GenerateKey(nil)
		template := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true}
		other, err := x509.CreateCertificate(nil, template, template, public, private)
		check(t, err)
		for name, der := range map[string][]byte{"ca.pem": other, "next.pem": server.Certificate().Raw} {
			check(t, os.WriteFile(filepath.Join(cmd.Dir, name), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
		}
		cmd.Env = append(cmd.Env, "MOSAIK_WEB_URL="+server.URL, "MOSAIK_WEB_CA_FILE=ca.pem")
		proctest.Start(t, cmd).Finish()
	})
}
