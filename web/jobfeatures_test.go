package web

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

func TestResultsAndNextJobs(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, false)
		const q = "api/queues/q"
		c.want(400, "MaxResultBytes", "PUT", q+"/jobs/policy", `{"result_ttl":"1h","max_result_bytes":5}`)
		c.want(200, "", "PUT", q+"/jobs/policy", `{"result_ttl":"1h"}`)
		c.want(200, `"result_ttl":"1h0m0s","max_result_bytes":67108864`, "GET", q+"/jobs/policy", "")
		c.want(200, "", "PUT", q+"?key=a&unique_for=1h", "x")
		c.want(200, `"state":"ready"`, "GET", q+"/status?key=a&wait=10ms", "")
		j, path := c.takeJob()
		if !j.KeepsResult {
			t.Error("the job does not announce that its result is kept")
		}
		c.want(400, "next[0]", "POST", path+"/complete", `{"next":[{"value":"y"}]}`)
		c.want(200, `"ok":true`, "POST", path+"/complete", `{"result":{"n":1},"next":[{"key":"b","value":"y"}]}`)
		c.want(409, "aborted", "POST", path+"/complete", `{"next":[{"key":"c","value":"y"}]}`)
		c.want(200, `"result":{"n":1}`, "GET", q+"/status?key=a&wait=1m", "")
		c.want(200, `"state":"unknown"`, "GET", q+"/status?key=c&wait=1m", "")
		c.want(200, `{"key":"a","state":"completed","attempts":1`, "GET", q+"/jobs/completed", "")
		c.want(400, "after", "GET", q+"/jobs/completed?after=!", "")
		_, path = c.takeJob()
		c.want(200, "", "POST", path+"/fail?permanent", "broken")
		c.want(200, `"state":"failed","attempts":1,"last_error":"broken"`, "GET", q+"/status?key=b&wait=1m", "")

		c.want(200, "", "POST", q+"/clear", "")
		c.want(200, `"ok":false`, "PUT", q+"?key=a&unique_for=1h", "x")
		c.want(200, "", "POST", q+"/clear?forget_completed", "")
		c.want(200, `"ok":true`, "PUT", q+"?key=a&unique_for=1h", "x")
	})
}

func TestScheduleRoutes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, false)
		const s = "api/queues/q/jobs/schedules"
		c.want(200, `{"schedules":[]}`, "GET", s, "")
		c.want(400, "time zone", "PUT", s+"/s", `{"cron":"@daily","time_zone":"Mars/Olympus","job":{"value":"x"}}`)
		c.want(400, "either", "PUT", s+"/s", `{"job":{"value":"x"}}`)
		c.want(400, "value", "PUT", s+"/s", `{"every":"1s"}`)
		c.want(400, "", "PUT", s+"/s", `{"every":"1s","job":{"value":[1]}}`)
		c.want(200, `"ok":true`, "PUT", s+"/s", `{"every":"50ms","job":{"value":"x"}}`)
		if j, _ := c.takeJob(); !strings.HasPrefix(string(j.Key), `"s@2`) || !json.Valid(j.Key) || string(j.Value) != `"x"` {
			t.Errorf("took the job %s with the value %s", j.Key, j.Value)
		}
		c.want(200, `"next":"2`, "GET", s, "")
		c.want(200, `"ok":true`, "POST", s+"/s/pause", "")
		c.want(200, `{"name":"s","every":"50ms","catch_up":1,"job":{"value":"x","key":"s","priority":0},"paused":true,"last":"2`, "GET", s, "")
		c.want(200, `"ok":true`, "DELETE", s+"/s", "")
		c.want(200, `"ok":false`, "POST", s+"/s/resume", "")
	})
}

func TestPauseAndBulkRoutes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, false)
		const q = "api/queues/q"
		for _, key := range []string{"a", "b", "c", "d"} {
			c.want(200, "", "PUT", q+"?delay=1h&key="+key, "x")
		}
		c.want(200, `"value":2`, "POST", q+"/jobs/bulk/retry", `{"keys":["a","b","missing"]}`)
		c.want(200, "", "POST", q+"/jobs/pause", "")
		c.want(200, `"paused":true`, "GET", q+"/jobs/stats", "")
		c.want(204, "", "POST", q+"/take", "")
		c.want(200, "", "POST", q+"/jobs/resume", "")
		c.takeJob()
		c.want(200, `"value":1`, "POST", q+"/jobs/ready/purge", "")
		c.want(200, `"value":1`, "POST", q+"/jobs/bulk/delete", `{"keys":["c"]}`)
		c.want(200, `"value":1`, "POST", q+"/jobs/delayed/retry", "")
		c.want(200, `"ready":1,"delayed":0,"taken":1`, "GET", q+"/jobs/stats", "")
	})
}

func TestNextJobsNeedProduceScope(t *testing.T) {
	withCluster(t, []*kind{queueKind}, func(c *cluster) {
		issue := c.withScopes()
		producer, consumer := issue("produce:c"), issue("consume:c")
		c.want(outsider, 200, "", "PUT queues/c?key=a", `"x"`, producer...)
		complete := "POST queues/c/jobs/" + c.want(outsider, 200, "", "POST queues/c/take", "", consumer...).id() + "/complete"
		c.want(outsider, 403, "produce:queue/c", complete, `{"next":[{"key":"b","value":"y"}]}`, consumer...)
		c.want(outsider, 200, `"state":"taken"`, "GET queues/c/status?key=a", "", producer...)
		c.want(outsider, 200, `"ok":true`, complete, `{"result":1}`, consumer...)
	})
}
