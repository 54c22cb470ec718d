package clients

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// The first attempt applies a write, but the response to a hedged attempt arrives earlier.
func TestHedgedFirstWriteIsNoDuplicate(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		var requests atomic.Int32
		overtaken := make(chan struct{})
		overtake := sync.OnceFunc(func() { close(overtaken) })
		defer overtake()
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			number := requests.Add(1)
			if number > 1 {
				io.WriteString(w, `{"first":1,"last":1,"duplicate":true}`)
				overtake()
				return
			}
			<-overtaken
			time.Sleep(50 * time.Millisecond) // the latency of this response
			io.WriteString(w, `{"first":1,"last":1}`)
		}))
		proctest.Start(t, c.command(t, url, "steps", "hedged")).Finish()
	})
}
