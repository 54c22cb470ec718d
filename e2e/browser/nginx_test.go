package browser

import (
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// startNginx runs the configuration of docs/operate/proxy.md with TLS in front of the server at upstream, and returns the URL
// of the page. The certificate is self-signed.
func startNginx(t *testing.T, upstream string) string {
	t.Helper()
	program, dir := tier.Tool(t, "nginx"), t.TempDir()
	found := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindSubmatch(must(os.ReadFile("../../docs/operate/proxy.md")))
	if found == nil {
		t.Fatal("the manual has no configuration for nginx")
	}
	donor := httptest.NewTLSServer(nil)
	donor.Close()
	cert := donor.TLS.Certificates[0]
	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(cert.PrivateKey))})
	check(os.WriteFile(filepath.Join(dir, "tls.pem"), append(chain, key...), 0o600))

	listener := must(net.Listen("tcp", "127.0.0.1:0")) // finds a free port
	address := listener.Addr().String()
	config := regexp.MustCompile(`host\d:7070`).ReplaceAllString(string(found[1]), upstream)
	config = strings.Replace(config, "listen 80;", "listen "+address+" ssl; ssl_certificate tls.pem; ssl_certificate_key tls.pem;", 1)
	if !strings.Contains(config, address) || !strings.Contains(config, upstream) {
		t.Fatalf("the manual has unexpected addresses:\n%s", config)
	}
	check(os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(`daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off;
			client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
			`+config+"}"), 0o600))
	listener.Close()
	nginx := proctest.Start(t, exec.Command(program, "-e", "stderr", "-p", dir, "-c", "nginx.conf"))
	for deadline := time.After(proctest.Timeout); ; {
		if _, err := os.Stat(filepath.Join(dir, "nginx.pid")); err == nil { // nginx writes it when it listens
			return "https://" + address + "/mosaik/"
		}
		select {
		case <-nginx.Exited():
			t.Fatal("nginx has exited")
		case <-deadline:
			t.Fatal("nginx does not start")
		case <-time.After(5 * time.Millisecond):
		}
	}
}
