//go:build linux

package celery

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// cluster is a network of durable nodes on loopback that require a token.
type cluster struct {
	t         *testing.T
	bin, dir  string
	env       []string
	nodes     []*proctest.Process
	addresses []string

	mu       sync.Mutex
	requests []string // the URIs that the proxies have received since takeRequests
}

func startCluster(t *testing.T, bin string, nodes int) *cluster {
	c := &cluster{t: t, bin: bin, dir: t.TempDir(), nodes: make([]*proctest.Process, nodes)}
	c.env = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(c.dir, "registry"), "MOSAIK_REACH=host",
		"MOSAIK_WEB_TOKEN=the-token-of-the-celery-test", "GOMAXPROCS=2")
	c.mosaik("token", "keygen", "key")
	for i := range nodes {
		// On 127.0.0.1, an outgoing connection could take the port while the node is down.
		c.addresses = append(c.addresses, fmt.Sprintf("127.0.0.%d:0", 2+i))
		c.startNode(i)
	}
	c.awaitReady()
	c.env = append(c.env, "MOSAIK_WEB_URL=http://"+strings.Join(c.addresses, ",http://"))
	return c
}

// mosaik runs the command in the cluster's directory, and returns its standard output.
func (c *cluster) mosaik(args ...string) string {
	cmd := exec.CommandContext(c.t.Context(), filepath.Join(c.bin, "mosaik"), args...)
	cmd.Dir, cmd.Env = c.dir, c.env
	output, err := cmd.Output()
	check(c.t, err)
	return strings.TrimSpace(string(output))
}

func (c *cluster) startNode(i int) {
	cmd := exec.Command(filepath.Join(c.bin, "mosaik"), "node", "shop", "--members", fmt.Sprint(len(c.nodes)),
		"--data", filepath.Join(c.dir, fmt.Sprint(i)), "--http", c.addresses[i], "--token-keys", filepath.Join(c.dir, "key.pub"))
	cmd.Env = c.env
	c.nodes[i] = proctest.Start(c.t, cmd, proctest.MergeStderr())
	c.addresses[i] = c.nodes[i].Expect(`http://(127\.0\.0\.\d+:\d+)`)[1]
}

func (c *cluster) awaitReady() {
	client := &http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for i, address := range c.addresses {
		for deadline := time.Now().Add(proctest.Timeout); ; time.Sleep(50 * time.Millisecond) {
			response, err := client.Get("http://" + address + "/ready")
			check(c.t, err)
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				break
			}
			if time.Now().After(deadline) {
				c.t.Fatalf("node %d is not ready:\n%s", i, c.nodes[i].Output())
			}
		}
	}
}

// startProxies makes the scripts reach each node through a proxy that serves TLS and records the requests.
func (c *cluster) startProxies() {
	var urls []string
	var certificates []byte
	quiet := log.New(io.Discard, "", 0) // The scripts cancel requests and reject certificates.
	transport := &http.Transport{MaxIdleConnsPerHost: 32}
	c.t.Cleanup(transport.CloseIdleConnections)
	for _, address := range c.addresses {
		server := httptest.NewUnstartedServer(&httputil.ReverseProxy{ErrorLog: quiet, Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: address})
			c.mu.Lock()
			defer c.mu.Unlock()
			c.requests = append(c.requests, r.In.RequestURI)
		}})
		server.Config.ErrorLog = quiet
		server.StartTLS()
		c.t.Cleanup(server.Close)
		urls = append(urls, server.URL)
		certificates = append(certificates, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})...)
	}
	file := filepath.Join(c.dir, "ca.pem")
	check(c.t, os.WriteFile(file, certificates, 0o600))
	c.env = append(c.env, "MOSAIK_WEB_URL="+strings.Join(urls, ","), "MOSAIK_WEB_CA_FILE="+file)
}

func (c *cluster) takeRequests() (requests []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	requests, c.requests = c.requests, nil
	return requests
}
