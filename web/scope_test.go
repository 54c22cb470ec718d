package web

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/streams"
)

// Each narrow scope allows exactly the listed routes of a resource, and write allows all of them.
func TestRoutesOfNarrowScopes(t *testing.T) {
	t.Parallel()
	for text, pattern := range map[string]string{
		"call:x":    `POST api/functions/x`,
		"produce:x": `POST api/(queues|logs|streams)/x|PUT api/queues/x/{key}|POST api/logs/x/batch|GET api/logs/x/sequence|GET api/queues/x/{key}/status`,
		"consume:x": `GET api/(queues|logs)/.*|\w+ api/logs/x/(cursors|workers)/.*|POST api/(queues|functions)/x/(take|(jobs|calls)/{id}/.*)|POST api/queues/x/jobs/batch`,
		"read:x":    `GET .*`,
		"write:x":   `.*`,
	} {
		scopes, want := noError[scope.Set](t)(scope.ParseSet([]string{text})), regexp.MustCompile("^(?:"+pattern+")$")
		for _, r := range routes() {
			request := r.method + " " + strings.Replace(r.path, "{name}", "x", 1)
			err := r.checkAccess(scopes, map[string]string{"name": "x"})
			if strings.Contains(r.path, "{name}") && (err == nil) != want.MatchString(request) {
				t.Errorf("%s with the scope %s: got %v", request, text, err)
			}
		}
	}
}

// withScopes makes the outsider require scoped tokens. It returns a function that issues a token as request headers.
func (c *cluster) withScopes() func(scopes string) []string {
	i := newIssuer(c.t)
	s := c.handlers[outsider].(*server)
	if err := i.option(&s.options); err != nil {
		c.t.Fatal(err)
	}
	return func(scopes string) []string { return bearer(i.issue(time.Hour, scopes)) }
}

// The error of a publish that times out lists only the streams that the token may know.
func TestFailedPublishHidesOtherStreams(t *testing.T) {
	withCluster(t, nil, func(c *cluster) {
		issue := c.withScopes()
		must[*streams.Producer[int]](c.t)(streams.Produce[int](c.Node(outsider), streams.Named("hidden")))
		c.want(outsider, 503, "hidden", "POST streams/mine?timeout=200ms", "1", issue("write:*")...)
		if r := c.want(outsider, 503, "no node has a stream", "POST streams/mine?timeout=200ms", "1", issue("produce:mine")...); strings.Contains(r.body, "hidden") {
			c.t.Errorf("the error reveals a name: %s", r.body)
		}
	})
}

func TestProducersAndConsumers(t *testing.T) {
	withCluster(t, []*kind{queueKind, logKind}, func(c *cluster) {
		issue := c.withScopes()
		producer, consumer := issue("produce:c"), issue("consume:c")
		c.want(outsider, 200, `"first":1`, "POST logs/c?source=s&sequence=1", `"item"`, producer...)
		c.want(outsider, 200, `"sequence":1`, "GET logs/c/sequence?source=s", "", producer...)
		c.want(outsider, 200, `["c"]`, "GET logs", "", producer...)
		c.want(outsider, 403, "read:log/c", "GET logs/c/items", "", producer...)
		c.want(outsider, 403, "read:log/c", "GET follow?of=logs/c", "", producer...)
		c.want(outsider, 403, "produce:log/c", "POST logs/c", "1", consumer...)
		c.want(outsider, 200, `"item"`, "GET logs/c/items", "", consumer...)
		lease := c.want(outsider, 200, "", "POST logs/c/cursors/a/acquire", "", consumer...).id()
		c.want(outsider, 403, "consume:log/c", "POST logs/c/cursors/a/leases/"+lease+"/commit?offset=1", "", producer...)
		c.want(outsider, 200, "", "POST logs/c/cursors/a/leases/"+lease+"/commit?offset=1", "", consumer...)
		job := c.want(outsider, 200, `"item"`, "POST logs/c/workers/b/take", "", consumer...).id()
		c.want(outsider, 200, "", "POST logs/c/workers/b/jobs/"+job+"/done", "", consumer...)

		c.want(outsider, 200, "", "PUT queues/c?key=k", `"first"`, producer...)
		c.want(outsider, 200, `"value":null`, "PUT queues/c?key=k", `"second"`, producer...)
		c.want(outsider, 200, `"value":"second"`, "PUT queues/c?key=k", `"third"`, issue("write:c")...)
		job = c.want(outsider, 200, `"third"`, "POST queues/c/take", "", consumer...).id()
		c.want(outsider, 403, "consume:queue/c", "POST queues/c/jobs/"+job+"/done", "", producer...) // The ID of a job is not a credential.
		c.want(outsider, 200, "", "POST queues/c/jobs/"+job+"/done", "", consumer...)
		if allow := c.want(outsider, 204, "", "OPTIONS queues/c?key=k", "", consumer...).header.Get("Allow"); strings.Contains(allow, http.MethodPut) {
			c.t.Errorf("a consumer is allowed %s", allow)
		}
	})
}
