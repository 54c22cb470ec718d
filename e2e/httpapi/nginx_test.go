package httpapi

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/nginx"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// startNginx runs the configuration of docs/operate/proxy.md in front of three servers, and returns the URL of the API.
func startNginx(t *testing.T, servers []*httptest.Server) string {
	t.Helper()
	manual, err := os.ReadFile("../../docs/operate/proxy.md")
	check(t, err)
	found := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindSubmatch(manual)
	if found == nil {
		t.Fatal("the manual has no configuration for nginx")
	}
	return "http://" + nginx.Start(t, func(address string) string {
		config := strings.Replace(string(found[1]), "listen 80;", "listen "+address+";", 1)
		for i, s := range servers {
			config = strings.Replace(config, fmt.Sprintf("host%d:7070", i+1), s.Listener.Addr().String(), 1)
		}
		if !strings.Contains(config, address) || strings.Contains(config, ":7070 ") {
			t.Fatalf("the manual has unexpected addresses:\n%s", config)
		}
		return config
	}) + "/mosaik/api/"
}

// caller sends requests as the manual recommends.
type caller struct {
	t       *testing.T
	api     string
	servers map[string]bool // the processes that have responded
}

// do sends a request with an idempotency key, repeats it while a server is unavailable, and returns the body.
func (c *caller) do(method, path, body, key string, headers ...string) string {
	c.t.Helper()
	for deadline := time.Now().Add(proctest.Timeout); ; {
		r, err := http.NewRequestWithContext(c.t.Context(), method, c.api+path, strings.NewReader(body))
		check(c.t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Set("Idempotency-Key", key)
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		r.Close = true
		res, err := http.DefaultClient.Do(r)
		check(c.t, err)
		text, err := io.ReadAll(res.Body)
		res.Body.Close()
		check(c.t, err)
		switch {
		case res.StatusCode == http.StatusOK:
			c.servers[res.Header.Get("Mosaik-Server")] = true
			return string(text)
		case res.StatusCode < http.StatusBadGateway || time.Now().After(deadline):
			c.t.Fatalf("%s %s: %s: %s", method, path, res.Status, text)
		}
	}
}

// twice sends a write two times, which nginx passes to different servers, and returns the ID in the response.
func (c *caller) twice(path, body string) (id string) {
	c.t.Helper()
	key := rand.Text()
	first := c.do("POST", path, body, key)
	if second := c.do("POST", path, body, key); second != first {
		c.t.Errorf("POST %s: got %s, and then %s", path, first, second)
	}
	var result struct{ ID string }
	check(c.t, json.Unmarshal([]byte(first), &result))
	return result.ID
}

// Counters, jobs and locks work through the manual's load balancer, also while a server fails.
func TestLoadBalancer(t *testing.T) {
	tier.Need(t, tier.CI, "it runs nginx")
	t.Parallel()
	network, servers := startServers(t, 3)
	c := &caller{t, startNginx(t, servers), make(map[string]bool)}
	const rounds = 12
	for round := 1; round <= rounds; round++ {
		c.twice("queues/mails", "mail")
		job, lease := c.twice("queues/mails/take", ""), c.twice("locks/nightly/acquire", "")
		if round == rounds/2 {
			network.Kill(0)
			servers[0].Close()
		}
		c.twice("maps/counts/add?key=a%2Fb", "1")
		if got := c.do("GET", "maps/counts?key=a%2Fb", "", ""); got != strconv.Itoa(round)+"\n" {
			t.Errorf("the counter is %s in round %d", got, round)
		}
		c.twice("queues/mails/jobs/"+job+"/done", "")
		c.twice("locks/nightly/leases/"+lease+"/release", "")
	}
	if got := c.do("GET", "queues/mails/jobs/stats", "", ""); !strings.Contains(got, `"ready":0,`) || !strings.Contains(got, fmt.Sprintf(`"completed":%d,"failed_attempts":0`, rounds)) {
		t.Errorf("the queue reports %s", got)
	}
	if got := c.do("POST", "queues/mails/take?wait=500ms", "", rand.Text(), "Mosaik-Heartbeat", "100ms"); !strings.HasSuffix(got, "\n{\"status\":204}\n") {
		t.Errorf("the deferred response is %q", got)
	}
	if len(c.servers) != len(servers) {
		t.Errorf("%d servers have responded", len(c.servers))
	}
}

// An EventSource stops after an error status, so nginx must pass its request to a server that is up.
func TestEventSourceThroughLoadBalancer(t *testing.T) {
	tier.Need(t, tier.CI, "it runs nginx")
	t.Parallel()
	_, servers := startServers(t, 3)
	servers[0].Close()
	for _, path := range []string{"follow?of=status", "logs/missing/tail"} {
		api := startNginx(t, servers) // A new nginx has not marked the server as down.
		for range servers {
			req, err := http.NewRequestWithContext(t.Context(), "GET", api+path, nil)
			check(t, err)
			res, err := http.DefaultClient.Do(req)
			check(t, err)
			res.Body.Close()
			if res.Header.Get("Mosaik-Server") == "" {
				t.Errorf("%s: nginx has responded with %s", path, res.Status)
			}
		}
	}
}
