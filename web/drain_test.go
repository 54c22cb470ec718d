package web

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
)

// A closing server ends polls immediately, but serves a worker until its call is finished.
func TestDrainServesRunningWorker(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		var running sync.WaitGroup
		wait := l.call(t.Context())
		c, start := l.take(0), time.Now()
		running.Go(func() { time.Sleep(time.Second); l.net.Close(0) })
		l.post(0, 503, "resize/take", "")
		time.Sleep(time.Second)
		if Ready(t.Context(), l.servers[0]) == nil {
			t.Error("a draining server is ready")
		}
		l.post(0, 200, "resize/calls/"+c.ID+"/extend", "")
		l.end(0, 200, c, `{"value":{"Bytes":3}}`)
		running.Wait()
		if v, err := wait(); err != nil || v.Bytes != 3 || time.Since(start) > 3*time.Second {
			t.Errorf("got %+v, %v after %v", v, err, time.Since(start))
		}
	})
}

func TestDrainFinishesRequests(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		var running sync.WaitGroup
		defer running.Wait()
		_, err := functions.Serve(l.net.Node(2), "slow", func(context.Context, int) (int, error) {
			running.Go(func() { l.net.Close(0) })
			time.Sleep(3 * time.Second)
			l.post(0, 503, "slow", "1")
			return 0, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		l.post(0, 200, "slow", "1")
	})
}

func TestInterruptedCallIsRetried(t *testing.T) {
	withWorkerLab(t, func(t *testing.T, l *workerLab) {
		wait := l.call(t.Context())
		c := l.take(0)
		l.end(1, 400, c, `{"interrupted":true,"value":1}`)
		l.end(1, 200, c, `{"interrupted":true}`)
		l.end(1, 200, l.take(1), `{"value":{"Bytes":2}}`)
		if v, err := wait(); err != nil || v.Bytes != 2 {
			t.Errorf("got %+v, %v", v, err)
		}
	}, functions.Idempotent())
}
