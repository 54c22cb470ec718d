//go:build unix

package clients

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// The scenarios of this file are situations of ordinary deployments. Their clients are in testdata/deployment.*.

// These scenarios need no fault, and share one store.
func TestBehindNginx(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "--map fresh --set fresh --queue fresh --map orders --queue orders --map prices --map numbers --map letters "+
		"--map balanced --queue balanced --lock balanced --queue poison --map gzip --queue busy --queue idle")
	url := roundRobin(t, "gzip on; gzip_types application/json; proxy_read_timeout 2s;", s.nodes[0].url, s.web().url)
	for c, scenarios := range map[client]string{python: "fresh objects numbers interrupted balanced poison idle", node: "gzip busy"} {
		for scenario := range strings.FieldsSeq(scenarios) {
			t.Run(scenario, func(t *testing.T) {
				t.Parallel()
				s.script(t, c, url, "deployment", scenario).Finish()
			})
		}
	}
}

// The only server restarts in order, and nginx responds with 502 in the meantime. Subscriptions continue, a running job
// is completed without running again, and the lock stays with its holder.
func TestServerRestart(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "--map m --queue q --lock cron")
	server := s.web()
	url := roundRobin(t, "", server.url)
	subscribers := s.subscribers(url)
	holder := s.script(t, python, url, "deployment", "hold")
	holder.Expect("^holding$")
	server.stop()
	s.script(t, python, s.nodes[0].url, "deployment", "contend").Finish()
	server.start()
	s.checkSubscribers(subscribers)
	holder.Send("finish")
	holder.Finish()
}

// The only server is frozen for longer than every timeout of the clients.
func TestServerFrozenForLong(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for 80 s")
	t.Parallel()
	s := newStore(t, 1, "--map m --queue q")
	server := s.web()
	subscribers, worker := s.subscribers(server.url), s.script(t, python, server.url, "deployment", "worker")
	worker.Expect("^run first$")
	t.Cleanup(func() {
		if t.Failed() { // The stacks show whether the server has exited or is blocked.
			server.Signal(syscall.SIGQUIT)
			err := server.Wait()
			t.Logf("the server (%v):\n%s\nthe node:\n%s", err, server.Output(), s.nodes[0].Output())
		}
	})
	server.Signal(syscall.SIGSTOP)
	time.Sleep(80 * time.Second) // the duration of the fault
	server.Signal(syscall.SIGCONT)
	s.checkSubscribers(subscribers)
	s.put("queues/q?key=after")
	worker.Expect("^run after$")
}

// subscribers starts a subscriber of the map "m" in each language, and waits until they have its contents.
func (s *store) subscribers(url string) (all []*proctest.Process) {
	s.put("maps/m?key=before")
	for _, c := range []client{python, node} {
		script := s.script(s.t, c, url, "deployment", "subscriber")
		script.Expect("^put before$")
		all = append(all, script)
	}
	return all
}

func (s *store) checkSubscribers(all []*proctest.Process) {
	s.put("maps/m?key=after")
	for _, script := range all {
		script.Expect("^put after$")
	}
}

func (s *store) put(path string) {
	s.t.Helper()
	if status, text := request(s.t, http.MethodPut, s.nodes[0].url+"/api/"+path, token, "text"); status != http.StatusOK {
		s.t.Fatalf("PUT %s: %d %s", path, status, text)
	}
}

// The status has the events from before its first request.
func TestEventsBeforeFirstVisit(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for the server to poll the nodes")
	t.Parallel()
	s := newStore(t, 3, "--map m")
	server := s.web()
	// A request for the status would start the recording, so there is no condition to wait for.
	time.Sleep(4 * time.Second)
	s.nodes[1].Kill()
	time.Sleep(10 * time.Second)
	_, text := request(t, http.MethodGet, fmt.Sprint(server.url, "/api/status"), token, "")
	if events := regexp.MustCompile(`"events":\[.*`).FindString(text); strings.Count(events, `"text"`) < 2 {
		t.Errorf("got %.500s, want events about the lost node", events)
	}
}
