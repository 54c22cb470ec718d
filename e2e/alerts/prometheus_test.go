package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// target is an endpoint that Prometheus scrapes.
type target struct{ instance, address string }

// server is a running Prometheus with the rules. The "for" duration of every alert is shortened to one second, and the
// waits that MosaikQueueNotDraining and MosaikStreamStalled allow to ten seconds.
type server struct {
	t   *testing.T
	url string
}

var durations = regexp.MustCompile(`(?m)^( +for:) .*$`)

// startPrometheus starts Prometheus, and stops it when the test ends.
func startPrometheus(t *testing.T, targets []target) *server {
	t.Helper()
	dir := t.TempDir()
	config := "global: {scrape_interval: 5s, scrape_timeout: 5s, evaluation_interval: 1s}\nrule_files: [rules.yml]\nscrape_configs:\n  - job_name: test\n    static_configs:\n"
	for _, x := range targets {
		config += fmt.Sprintf("      - {targets: [%q], labels: {instance: %q}}\n", x.address, x.instance)
	}
	rules := durations.ReplaceAllString(read(t, rulesFile), "$1 1s")
	rules = strings.Replace(rules, "oldest_ready_job_seconds) > 600", "oldest_ready_job_seconds) > 10", 1)
	rules = strings.Replace(rules, "producer_stalled_seconds > 60", "producer_stalled_seconds > 10", 1)
	for name, text := range map[string]string{
		"prometheus.yml": config, "rules.yml": rules,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	address := freeAddress(t)
	s := &server{t: t, url: "http://" + address}
	cmd := exec.Command(tier.Tool(t, "prometheus"), "--config.file="+filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+address, "--log.level=warn")
	prometheus := proctest.Start(t, cmd, proctest.MergeStderr())
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output of Prometheus:\n%s", prometheus.Output())
		}
	})
	s.waitFor("Prometheus is ready", func() string {
		resp, err := http.Get(s.url + "/-/ready")
		if err != nil {
			return err.Error()
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return resp.Status
		}
		return ""
	})
	return s
}

// freeAddress returns a loopback address that is unused for both TCP and UDP, because nodes listen on both.
func freeAddress(t *testing.T) string {
	t.Helper()
	for attempt := 1; ; attempt++ {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		udp, err := net.ListenPacket("udp", l.Addr().String())
		l.Close()
		if err == nil {
			udp.Close()
			return l.Addr().String()
		}
		if attempt == 100 {
			t.Fatal(err)
		}
	}
}

// waitTimeout bounds each wait. It is long because test hosts are often busy.
const waitTimeout = 4 * time.Minute

// waitFor calls missing every half second until it returns an empty string.
func (s *server) waitFor(what string, missing func() string) {
	s.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(500 * time.Millisecond) {
		reason := missing()
		if reason == "" {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out after %v waiting until %s: %s", waitTimeout, what, reason)
		}
	}
}

// get sends a request to the Prometheus API and decodes the response into data.
func (s *server) get(path string, query url.Values, data any) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/api/v1/"+path+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	out := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<20)).Decode(&out); err != nil {
		return err
	}
	if out.Status != "success" {
		return fmt.Errorf("%s", out.Error)
	}
	return nil
}

// alert is a pending or firing alert.
type alert struct {
	Labels map[string]string
	State  string
}

// String returns the name of the alert and the object that it concerns.
func (a alert) String() string {
	out := a.Labels["alertname"]
	for _, label := range []string{"group", "function", "stream", "collection", "instance"} {
		if v := a.Labels[label]; v != "" {
			return out + " " + v
		}
	}
	return out
}

// hostDiskAlert depends on the free space of the host, because only the disks of the other nodes are simulated.
const hostDiskAlert = "MosaikDiskAlmostFull processes0"

// alerts returns the alerts in the given states, sorted and without duplicates. It omits hostDiskAlert.
func (s *server) alerts(states ...string) (out []string) {
	s.t.Helper()
	var data struct{ Alerts []alert }
	if err := s.get("alerts", nil, &data); err != nil {
		s.t.Fatal(err)
	}
	for _, a := range data.Alerts {
		if slices.Contains(states, a.State) && a.String() != hostDiskAlert {
			out = append(out, a.String())
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// query returns the labels of the current series of an expression.
func (s *server) query(expr string) (series []map[string]string, err error) {
	var data struct {
		Result []struct{ Metric map[string]string }
	}
	if err := s.get("query", url.Values{"query": {expr}}, &data); err != nil {
		return nil, err
	}
	for _, r := range data.Result {
		series = append(series, r.Metric)
	}
	return series, nil
}

// serveMetrics serves a registry as programs do, until the returned function is called or the test ends.
func serveMetrics(t *testing.T, reg *prometheus.Registry) (address string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Server{Handler: promhttp.HandlerFor(reg, promhttp.HandlerOpts{})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		web.Serve(l)
	}()
	stop = func() { web.Close(); <-done }
	t.Cleanup(stop)
	return l.Addr().String(), stop
}
