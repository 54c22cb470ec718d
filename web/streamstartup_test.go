package web

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

// A local consumer releases the first request before the other server has subscribed.
func TestFirstPublishedItemReachesSubscriber(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		if !vtime.Active() {
			t.Skip("a stalled host can exceed the startup period")
		}
		program, gateway := twoNodes(t)
		must[*streams.Consumer[int]](t)(streams.Consume[int](program, streams.Named("numbers")))
		events := serve(t, gateway).follow("", "streams/numbers")
		events.expect("ready")
		time.Sleep(100 * time.Millisecond)
		c := serve(t, program)
		c.want(200, "", "POST", "api/streams/numbers", "1001")
		time.Sleep(time.Second)
		c.want(200, "", "POST", "api/streams/numbers", "1002")
		events.expect("1001", "1002")
	})
}
