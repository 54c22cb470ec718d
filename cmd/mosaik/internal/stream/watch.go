package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams"
)

// logger writes status messages, one per line. It is safe for concurrent use.
type logger struct {
	mu  sync.Mutex
	out io.Writer
}

func (log *logger) printf(format string, args ...any) {
	log.mu.Lock()
	defer log.mu.Unlock()
	fmt.Fprintf(log.out, format+"\n", args...)
}

// pollInterval is how often a watcher polls the stream and discovery status.
const pollInterval = 200 * time.Millisecond

// watcher logs the events that explain why no items flow. Only the goroutine started by [watch] uses it.
type watcher struct {
	log         *logger
	describe    func(streams.PeerID) string
	format      Format
	online      bool                         // the producer state that was last logged
	untyped     map[streams.PeerID]time.Time // when a rejection for an unknown item type was first seen
	rejections  map[rejection]bool
	mismatched  map[streams.PeerID]bool // peers with a different secret that were logged
	unreachable map[streams.PeerID]bool // unreachable contacts that were logged
}

type rejection struct {
	peer   streams.PeerID
	reason streams.Reason
}

// watch starts a watcher. The returned function makes it poll once more, and waits until it has stopped. The caller
// logs a producer's initial wait for consumers.
func watch(log *logger, net *mosaik.Network, format Format, status func() streams.Status) (stop func()) {
	w := &watcher{log: log, describe: net.Discovery().Describe, format: format, rejections: make(map[rejection]bool), mismatched: make(map[streams.PeerID]bool), unreachable: make(map[streams.PeerID]bool)}
	w.untyped = make(map[streams.PeerID]time.Time)
	poll := func() {
		w.logStreamStatus(status())
		s := net.Discovery().Status()
		w.logSecretMismatches(s.Strangers)
		w.logUnreachable(s.Contacts)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		t := time.NewTicker(pollInterval)
		defer t.Stop()
		for {
			select {
			case <-ctx.Done():
				poll()
				return
			case <-t.C:
				poll()
			}
		}
	})
	return sync.OnceFunc(func() {
		cancel()
		wg.Wait()
	})
}

func (w *watcher) logStreamStatus(s streams.Status) {
	for _, r := range s.Refused {
		w.logRejection(r, s.Producer)
	}
	if !s.Producer || s.Online == w.online {
		return
	}
	w.online = s.Online
	if s.Online {
		w.log.printf("a consumer is connected")
	} else {
		w.log.printf("waiting for a consumer: the last consumer disconnected")
	}
}

// logRejection logs a rejected subscription once per peer and reason. It ignores the reasons that nodes resolve
// automatically.
func (w *watcher) logRejection(r streams.Refusal, producer bool) {
	hint := ""
	switch r.Reason {
	case streams.SchemaMismatch:
		if w.negotiating(r) || r.Tries < 2 {
			return // the consumer will request the producer's type and retry
		}
		if w.format != Any {
			hint = fmt.Sprintf("; both sides must use the same --format, and this side uses %s", w.format)
		}
	case streams.NoKeys:
		hint = "; consumers can use --key only if the producer also does"
	case streams.NotAllowed, streams.NoCapacity, streams.DifferentNetwork, streams.TooSlow:
	default:
		return
	}
	key := rejection{r.Peer, r.Reason}
	if w.rejections[key] {
		return
	}
	w.rejections[key] = true
	r.Tries = 0
	if producer {
		w.log.printf("rejected a consumer: %v%s", r, hint)
	} else {
		w.log.printf("no items from a producer: %v%s", r, hint)
	}
}

// negotiationGrace is how long schema mismatches are expected after a producer has begun to look for its item type.
const negotiationGrace = 5 * time.Second

// negotiating reports whether a schema mismatch is a normal step in the search for the item type. Only the detail of
// the rejection identifies that search.
func (w *watcher) negotiating(r streams.Refusal) bool {
	if w.untyped[r.Peer].IsZero() && strings.Contains(r.Detail, "does not know its item type yet") {
		w.untyped[r.Peer] = time.Now()
	}
	return time.Since(w.untyped[r.Peer]) < negotiationGrace
}

// minDialFailures is the number of consecutive failures after which an unreachable peer is logged. A single failure may
// only mean that the peer has just exited.
const minDialFailures = 2

// logUnreachable logs each known peer that this node cannot connect to, once per outage.
func (w *watcher) logUnreachable(all []discovery.ContactStatus) {
	for _, c := range all {
		if c.Err == nil || c.Known {
			delete(w.unreachable, c.Addr.ID)
			continue
		}
		if errors.Is(c.Err, &link.CloseError{Code: link.CodeBadProof}) {
			continue // logSecretMismatches reports it
		}
		if c.Origin == "remembered" || c.Origin == "bootstrap" {
			continue // the peer was connected before, or the node's log reports it
		}
		if w.unreachable[c.Addr.ID] || w.mismatched[c.Addr.ID] || c.Fails < minDialFailures {
			continue
		}
		w.unreachable[c.Addr.ID] = true
		w.log.printf("no connection to %s: %v", w.describe(c.Addr.ID), c.Err)
	}
}

// logSecretMismatches logs each peer that has a different network secret, once.
func (w *watcher) logSecretMismatches(all []discovery.StrangerStatus) {
	current := make(map[streams.PeerID]bool, len(all))
	for _, s := range all {
		current[s.Peer] = true
		if !w.mismatched[s.Peer] {
			w.log.printf("no connection to %s: another network secret; both sides need the same --secret, or none", w.describe(s.Peer))
		}
	}
	w.mismatched = current
}
