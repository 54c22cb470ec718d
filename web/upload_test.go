package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// putFrom sends a value of unknown length to the first server, and checks the status of the response.
func (c *cluster) putFrom(status int, body io.Reader) {
	w, r := httptest.NewRecorder(), localRequest("PUT", "/api/maps/c?key=k", "")
	r.Body, r.ContentLength = io.NopCloser(body), -1
	r.Header.Set("Content-Type", "text/plain")
	c.handlers[0].ServeHTTP(w, r)
	if w.Code != status {
		c.t.Errorf("got %d %.200s, want %d", w.Code, w.Body, status)
	}
}

// Slow uploads hold only what has arrived, even if one of them needed a reservation at first.
func TestSlowUploadsLeaveMemoryToOthers(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		memory := &c.handlers[0].(*server).memory
		const uploads, rate, seconds = 3, 5000, 30
		value := strings.Repeat("x", 300_000)
		var wg sync.WaitGroup
		defer wg.Wait()
		for _, occupied := range []int64{0, int64(memory.limit / 4)} {
			memory.readAhead.Add(occupied)
			time.AfterFunc(15*time.Second, func() { memory.readAhead.Add(-occupied) })
			for i := range uploads {
				wg.Go(func() {
					time.Sleep(time.Duration(i) * 3 * time.Second)
					c.putFrom(http.StatusOK, pacedReader{strings.NewReader(value), rate})
				})
			}
			time.Sleep(seconds * time.Second)
			if held := memory.usage(forBodies) + int(memory.readAhead.Load()); held > uploads*rate*seconds {
				c.t.Errorf("the uploads hold %d bytes", held)
			}
			c.putFrom(http.StatusOK, strings.NewReader(value))
			wg.Wait()
		}
	})
}

// Partial uploads that exceed the memory together all complete, and a truncated one is rejected.
func TestPartialUploadsDoNotDeadlock(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		memory := &c.handlers[0].(*server).memory
		memory.limit = 1 << 20
		value := strings.Repeat("abcdefg", 30_000)
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() { c.putFrom(http.StatusOK, pacedReader{strings.NewReader(value), 200_000}) })
		}
		wg.Wait()
		c.putFrom(http.StatusBadRequest, io.MultiReader(strings.NewReader(value[1:]), iotest.ErrReader(io.ErrUnexpectedEOF)))
		c.want(0, http.StatusOK, `"`+value+`"`, "GET maps/c?key=k", "")
		synctest.Wait()
		if memory.usage(forBodies) != 0 || memory.readAhead.Load() != 0 {
			c.t.Errorf("%d bytes are still reserved, and %d buffered", memory.usage(forBodies), memory.readAhead.Load())
		}
	})
}
