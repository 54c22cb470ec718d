package browser

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/nginx"
)

// startNginx runs the configuration of docs/operate/proxy.md with TLS in front of the server at upstream, and returns the URL
// of the page. The certificate is self-signed.
func startNginx(t *testing.T, upstream string) string {
	t.Helper()
	found := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindSubmatch(must(os.ReadFile("../../docs/operate/proxy.md")))
	if found == nil {
		t.Fatal("the manual has no configuration for nginx")
	}
	donor := httptest.NewTLSServer(nil)
	donor.Close()
	cert := donor.TLS.Certificates[0]
	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(cert.PrivateKey))})
	file := filepath.Join(t.TempDir(), "tls.pem")
	check(os.WriteFile(file, append(chain, key...), 0o600))

	return "https://" + nginx.Start(t, func(address string) string {
		config := regexp.MustCompile(`host\d:7070`).ReplaceAllString(string(found[1]), upstream)
		config = strings.Replace(config, "listen 80;", fmt.Sprintf("listen %s ssl; ssl_certificate %q; ssl_certificate_key %[2]q;", address, file), 1)
		if !strings.Contains(config, address) || !strings.Contains(config, upstream) {
			t.Fatalf("the manual has unexpected addresses:\n%s", config)
		}
		return config
	}) + "/mosaik/"
}
