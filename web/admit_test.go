package web

import (
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// Idle workers leave the whole rate limit to other requests, even if they have more polls than a burst allows.
func TestIdleFunctionPollsAreNotCharged(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, gateway := twoNodes(t)
		const static = "a static token with full access"
		i := newIssuer(t)
		withTokens := serve(t, gateway, i.option, Token(static), RateLimit(1))
		for _, c := range []struct {
			*client
			headers []string
		}{
			{serve(t, gateway, RateLimit(1)), nil},
			{withTokens, bearer(static)},
			{withTokens, bearer(i.issue(time.Hour, "write:*"))},
		} {
			var workers sync.WaitGroup
			for range 4 {
				workers.Go(func() {
					for range 10 {
						c.want(204, "", "POST", "api/functions/f/take?wait=1s", "", c.headers...)
					}
				})
				time.Sleep(time.Second)
			}
			time.Sleep(2500 * time.Millisecond)
			for _, status := range []int{200, 200, 429} {
				c.want(status, "", "GET", "api/about", "", c.headers...)
			}
			workers.Wait()
		}
	})
}

// A poll that is short, fails or receives a call counts against the rate limit.
func TestOtherFunctionPollsAreCharged(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		for wait, status := range map[string]int{"10ms": 204, "invalid": 400} {
			l.servers[0] = Handler(l.net.Node(0), RateLimit(1))
			for range 5 {
				l.post(0, 204, "resize/take?wait=1s", "")
			}
			for range 3 { // the burst, and the poll that follows the last empty poll
				l.post(0, status, "resize/take?wait="+wait, "")
			}
			l.post(0, 429, "resize/take?wait=1s", "")
		}

		l.servers[0] = Handler(l.net.Node(0), RateLimit(1))
		var caller sync.WaitGroup
		caller.Go(func() {
			time.Sleep(5 * time.Second)
			if _, err := l.caller.Call(t.Context(), resizeRequest{}); err != nil {
				t.Error(err)
			}
		})
		l.post(0, 200, "resize/calls/"+l.take(0).ID+"/result", `{"value":{}}`)
		l.post(0, 204, "resize/take?wait=10ms", "")
		l.post(0, 429, "resize/take?wait=10ms", "")
		caller.Wait()
	})
}
