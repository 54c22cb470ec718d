package command

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// store runs "mosaik node" processes with TLS, scoped tokens and a collection secret.
type store struct {
	t     *testing.T
	dir   string
	roots *x509.CertPool
	nodes map[int]*proctest.Process
	urls  map[int]string
	admin string // a token with full access
}

func newStore(t *testing.T) *store {
	s := &store{t: t, dir: t.TempDir(), roots: x509.NewCertPool(), nodes: map[int]*proctest.Process{}, urls: map[int]string{}}
	s.writeCertificate(1)
	s.run("token keygen api.key")
	s.admin = s.run("token issue api.key --scope admin:*")
	return s
}

// argsWithNetwork splits a command line, and replaces the argument NET by the test's network. A token may contain those letters.
func argsWithNetwork(t *testing.T, line string) []string {
	args := strings.Fields(line)
	if i := slices.Index(args, "NET"); i >= 0 {
		args[i] = t.Name()
	}
	return args
}

// command returns a mosaik command, in which NET stands for the network.
func (s *store) command(args string) *exec.Cmd {
	cmd := exec.Command("mosaik", argsWithNetwork(s.t, args)...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "MOSAIK_COLLECTION_SECRET=the secret of these collections")
	return cmd
}

func (s *store) run(args string) string {
	s.t.Helper()
	return strings.TrimSpace(proctest.MustRun(s.t, s.command(args)))
}

const serverFlags = " --http 127.0.0.1:0 --tls-cert cert.pem --tls-key key.pem --token-keys api.key.pub"

// start starts nodes and waits until they are ready.
func (s *store) start(nodes ...int) {
	s.launch("", nodes...)
	s.awaitReady(nodes...)
}

// launch starts nodes with further flags, and does not wait until they are ready.
func (s *store) launch(flags string, nodes ...int) {
	for _, i := range nodes {
		args := fmt.Sprint("node NET --members 3 --data data", i, " ", flags, serverFlags)
		s.nodes[i] = proctest.Start(s.t, s.command(args), proctest.MergeStderr())
		s.urls[i] = s.nodes[i].Expect(`url=(https://\S+)`)[1]
	}
}

// awaitReady waits until nodes are ready.
func (s *store) awaitReady(nodes ...int) {
	s.t.Helper()
	for _, i := range nodes {
		s.await(200, "ready", i, "GET ready")
	}
}

// stop stops a node gracefully and returns the listing of its store.
func (s *store) stop(i int) string {
	s.nodes[i].Signal(syscall.SIGTERM)
	s.nodes[i].Finish()
	return s.run(fmt.Sprintf("store list data%d/store", i))
}

func (s *store) writeCertificate(serial int64) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		s.t.Fatal(err)
	}
	private, _ := x509.MarshalPKCS8PrivateKey(key)
	for name, block := range map[string]*pem.Block{"cert.pem": {Type: "CERTIFICATE", Bytes: der}, "key.pem": {Type: "PRIVATE KEY", Bytes: private}} {
		if err := os.WriteFile(filepath.Join(s.dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
	cert, _ := x509.ParseCertificate(der)
	s.roots = x509.NewCertPool() // only the latest certificate is trusted
	s.roots.AddCert(cert)
}

// send sends a request of the form "METHOD PATH [BODY]" on a new connection.
func (s *store) send(token string, server int, request string) (*http.Response, error) {
	parts := append(strings.SplitN(request, " ", 3), "")
	req, err := http.NewRequestWithContext(s.t.Context(), parts[0], s.urls[server]+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: s.roots}, DisableKeepAlives: true}
	return (&http.Client{Transport: transport, Timeout: time.Minute}).Do(req)
}

// check returns an error unless the response to a request has a status and contains a text.
func (s *store) check(token string, status int, text string, server int, request string) error {
	res, err := s.send(token, server, request)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); res.StatusCode != status || !strings.Contains(string(body), text) {
		return fmt.Errorf("%s at server %d: got %d %s, want %d and %s", request, server, res.StatusCode, body, status, text)
	}
	return nil
}

func (s *store) want(token string, status int, text string, server int, request string) {
	s.t.Helper()
	if err := s.check(token, status, text, server, request); err != nil {
		s.t.Fatal(err)
	}
}

// await repeats a request with full access until it has the expected response.
func (s *store) await(status int, text string, server int, request string) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if err := s.check(s.admin, status, text, server, request); err == nil {
			return
		} else if time.Now().After(deadline) {
			s.t.Fatal(err)
		}
	}
}

// TestStore runs three nodes and "mosaik web" through the life of collections, tokens and a certificate.
func TestStore(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts real processes")
	t.Parallel()
	s := newStore(t)
	s.start(1, 2, 3)
	s.urls[4] = proctest.Start(t, s.command("web NET"+serverFlags)).Next()
	s.want("", 200, "go_goroutines", 4, "GET metrics")
	s.want("", 401, "", 1, "GET status")
	s.want(s.admin, 200, `"groups"`, 1, "GET status")
	s.want("", 401, "", 1, "GET api/status")

	s.want(s.admin, 200, `"values":"json"`, 4, "PUT api/collections/map/prices")
	s.run("collection create NET queue jobs --max-attempts 3")
	s.run("collection create NET lock nightly")
	worker := s.run("token issue api.key --scope write:map/prices")
	for server := range s.urls {
		s.want(worker, 200, "", server, fmt.Sprintf(`PUT api/maps/prices?key=old%d {"cents":1}`, server))
		s.want(worker, 200, `{"collections":[{"kind":"map","name":"prices","source":"runtime","state":"ready","values":"json"}]}`, server, "GET api/collections")
	}
	s.want(s.admin, 200, `"quota":10`, 1, `PATCH api/collections/map/prices {"quota":10}`)
	s.want(worker, 507, "quota", 2, `PUT api/maps/prices?key=more 1`)

	s.writeCertificate(2)
	for server := range s.urls {
		s.await(200, "ready", server, "GET ready")
	}

	// Node 3 misses a revocation, a deletion, a creation, and a deletion with a new creation.
	events, err := s.send(worker, 2, "GET api/follow?of=maps/prices")
	if err != nil || events.StatusCode != 200 {
		t.Fatal(events, err)
	}
	defer events.Body.Close()
	s.nodes[3].Kill()
	s.run("token revoke NET " + worker)
	for _, server := range []int{1, 2, 4} {
		s.want(worker, 401, "revoked", server, "GET api/about")
	}
	if _, err := io.Copy(io.Discard, events.Body); err != nil {
		t.Errorf("the event stream of the revoked token did not end: %v", err)
	}
	s.run("collection delete NET lock nightly")
	s.want(s.admin, 200, `{"ok":true}`, 1, "DELETE api/collections/map/prices")
	s.want(s.admin, 404, "does not exist", 4, "GET api/maps/prices")
	s.want(s.admin, 200, "", 2, "PUT api/collections/map/prices")
	s.want(s.admin, 200, "", 2, "PUT api/collections/set/tags")
	s.want(s.admin, 200, "", 4, `PUT api/maps/prices?key=new {"cents":2}`)
	s.start(3)
	s.want(worker, 401, "revoked", 3, "GET api/about")
	s.want(s.admin, 200, `{"entries":[{"key":"new","value":{"cents":2}}]`, 3, "GET api/maps/prices?strong")
	s.nodes[3].Find(time.Minute, `removed a deleted collection.*lock nightly`)

	if listing := s.stop(3); strings.Contains(listing, "lock nightly") || !strings.Contains(listing, "set tags") {
		t.Errorf("the store of node 3 has\n%s", listing)
	}
	s.stop(2)
	s.await(503, "", 1, "GET ready")
	s.stop(1)
	s.start(1, 2)
	s.want(worker, 401, "revoked", 1, "GET api/about")
	s.want(s.admin, 200, `"max_attempts":3`, 2, "GET api/collections/queue/jobs")
	s.want(s.admin, 200, `{"cents":2}`, 1, "GET api/maps/prices?key=new&strong")

	// A server stays ready when the collections that it has probed are deleted.
	s.start(3)
	s.await(200, "ready", 4, "GET ready")
	for _, path := range []string{"map/prices", "set/tags", "queue/jobs"} {
		s.await(200, `"ok"`, 4, "DELETE api/collections/"+path)
	}
	s.await(200, `{"names":[]}`, 4, "GET api/maps")
	s.await(200, "ready", 4, "GET ready")
}

// A node is down for so long that the others remove two deleted collections without it, and create one of them again.
func TestStoreAfterLongAbsence(t *testing.T) {
	tier.Need(t, tier.Long, "the nodes wait five minutes for a member that is down")
	t.Parallel()
	s := newStore(t)
	s.start(1, 2, 3)
	for _, name := range []string{"again", "gone"} {
		s.want(s.admin, 200, "", 1, "PUT api/collections/map/"+name)
		s.want(s.admin, 200, "", 3, "PUT api/maps/"+name+"?key=old 1")
	}
	s.stop(3)
	for _, name := range []string{"again", "gone"} {
		s.want(s.admin, 200, `{"ok":true}`, 1, "DELETE api/collections/map/"+name)
	}
	for _, name := range []string{"again", "gone"} {
		s.nodes[1].Find(7*time.Minute, "removed a deleted collection.*map "+name)
	}
	s.want(s.admin, 200, "", 2, "PUT api/collections/map/again")
	s.want(s.admin, 200, "", 2, "PUT api/maps/again?key=new 2")
	s.start(3)
	for _, name := range []string{"again", "gone"} {
		s.nodes[3].Find(time.Minute, "removed a deleted collection.*map "+name)
	}
	s.want(s.admin, 200, `{"entries":[{"key":"new","value":2}]`, 3, "GET api/maps/again?strong")
	if listing := s.stop(3); strings.Contains(listing, "map gone") {
		t.Errorf("the store of node 3 has\n%s", listing)
	}
}

// A node without a token serves its data only to direct clients, and has no additional group.
func TestNodeWithoutToken(t *testing.T) {
	tier.Need(t, tier.CI, "it runs real processes")
	t.Parallel()
	s := newStore(t)
	s.nodes[1] = proctest.Start(t, s.command("node NET --queue q --max-attempts 2 --members 1 --data data1 --http 127.0.0.1:0"), proctest.MergeStderr())
	s.urls[1] = s.nodes[1].Expect(`url=(http://\S+)`)[1]
	s.await(200, `"source":"flag"`, 1, "GET api/collections")
	s.want("", 400, "given by a flag", 1, "DELETE api/collections/queue/q")
	s.await(200, `"entries":[]`, 1, "GET api/queues/q")
	req, _ := http.NewRequestWithContext(t.Context(), "GET", s.urls[1]+"api/queues/q", nil)
	req.Header.Set("X-Forwarded-For", "192.0.2.1")
	req.Close = true
	if res, err := http.DefaultClient.Do(req); err != nil || res.Body.Close() != nil || res.StatusCode != 403 {
		t.Errorf("a request through a proxy got %v and %v", res, err)
	}
	if policy := s.run("queue policy NET q --json"); !strings.Contains(policy, `"max_attempts":2`) {
		t.Errorf("the policy is %s", policy)
	}
	if listing := s.stop(1); strings.Count(listing, "  name ") != 1 {
		t.Errorf("the store has\n%s", listing)
	}
}
