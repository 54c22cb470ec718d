package stream

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

func TestPublishKeepLatest(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, net, c := startPeer(t)
		in, err := streams.Consume[price](net, streams.Named("prices"))
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		c.Lag, c.Key, c.In = streams.KeepLatest, "Symbol", strings.NewReader(`{"Symbol":"ETH","Cents":1}
{"Symbol":"SOL","Cents":2}
{"Symbol":"ETH","Cents":3}
`)
		if err := Publish(ctx, c); err != nil {
			t.Fatal(err)
		}
		if err := in.When().Unsubscribed(ctx); err != nil {
			t.Fatal(err)
		}
		for _, want := range []price{{"ETH", 3, nil}, {"SOL", 2, nil}} {
			got, err := in.Recv(ctx)
			if err != nil || got != want {
				t.Errorf("received %+v, %v, want %+v", got, err, want)
			}
		}
		c.Format = Text
		err = Publish(ctx, c)
		if err == nil || !strings.Contains(err.Error(), "have no keys") {
			t.Errorf("publishing text with a key returned %v", err)
		}
	})
}

func TestPublishSkipsLinesWithoutKey(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, net, c := startPeer(t)
		in, err := streams.ConsumeJSON(net, "prices")
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		var log strings.Builder
		c.Log, c.Lag, c.Key, c.In = &log, streams.KeepLatest, "s", strings.NewReader(`{"s":""}
{"S":"a"}
{"s":null}
text
`)
		err = Publish(ctx, c)
		if err == nil || !strings.Contains(err.Error(), "skipped 3 of 4") {
			t.Errorf("Publish returned %v, want 3 skipped lines", err)
		}
		if got := log.String(); !strings.Contains(got, "skipped line 2") || strings.Contains(got, "mismatch") {
			t.Errorf("the log should report line 2 and no schema mismatch:\n%s", got)
		}
	})
}
