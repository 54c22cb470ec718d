package streams

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// gapLog logs the gaps of a consumer without [OnGap]. It is safe for concurrent use.
type gapLog struct {
	log    *slog.Logger
	stream string
	total  atomic.Uint64 // missed items, including those of the gaps that were not logged

	// A producer that drops items on purpose may do so all the time, which must not hide the other gaps.
	byPolicy, unexpected rate.Sometimes
}

func newGapLog(log *slog.Logger, stream string) *gapLog {
	return &gapLog{log: log, stream: stream, byPolicy: rate.Sometimes{First: 1}, unexpected: rate.Sometimes{Interval: time.Minute}}
}

func (l *gapLog) record(g engine.Gap) {
	total := l.total.Add(g.Lost)
	warn := func(message string) {
		l.log.Warn(message, "stream", l.stream, "peer", g.Producer, "gap", gapOf(g).String(), "total", total)
	}
	switch {
	case g.Cause == engine.Undecodable: // The engine has logged the codec's error.
	case g.ByPolicy:
		l.byPolicy.Do(func() {
			warn("the producer has dropped items for this consumer; further drops are not logged, so use OnGap to handle them")
		})
	default:
		l.unexpected.Do(func() { warn("the consumer has a gap; at most one a minute is logged, so use OnGap to handle them") })
	}
}
