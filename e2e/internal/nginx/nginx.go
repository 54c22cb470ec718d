// Package nginx runs nginx for tests.
package nginx

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Start runs nginx until the test ends, and returns its address once it listens. config returns the content of the http block for
// that address, which is on the loopback interface.
func Start(t *testing.T, config func(address string) string) (address string) {
	t.Helper()
	program, dir := tier.Tool(t, "nginx"), t.TempDir()
	listener, err := net.Listen("tcp", "127.0.0.1:0") // finds a free port
	if err != nil {
		t.Fatal(err)
	}
	address = listener.Addr().String()
	err = os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(`daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off;
			client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
			`+config(address)+"}"), 0o600)
	listener.Close()
	if err != nil {
		t.Fatal(err)
	}
	process := proctest.Start(t, exec.Command(program, "-e", "stderr", "-p", dir, "-c", "nginx.conf"))
	for deadline := time.After(proctest.Timeout); ; {
		if _, err := os.Stat(filepath.Join(dir, "nginx.pid")); err == nil { // nginx writes it when it listens
			return address
		}
		select {
		case <-process.Exited():
			t.Fatal("nginx has exited")
		case <-deadline:
			t.Fatal("nginx does not start")
		case <-time.After(5 * time.Millisecond):
		}
	}
}
