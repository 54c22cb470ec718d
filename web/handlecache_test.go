package web

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A collection that fails to open is not cached, and a canceled request does not wait for an open in progress.
func TestFailedOpenIsRetried(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		h := Handler(gateway, Collection("map", "m", collections.Voter())).(*server)
		failure := errors.New("open failed")
		opening, proceed := make(chan struct{}), make(chan struct{})
		k := &kind{Kind: &jsoncollection.Kind{Name: "map", Client: func(*mosaik.Network, string, ...collections.Option) (handle, error) {
			close(opening)
			<-proceed
			return nil, failure
		}}}
		first := make(chan error)
		go func() {
			_, err := h.handles.get(t.Context(), k, "m")
			first <- err
		}()
		<-opening
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := h.handles.get(canceled, k, "m"); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled request: got %v", err)
		}
		close(proceed)
		if err := <-first; !errors.Is(err, failure) {
			t.Errorf("got %v", err)
		}
		if len(h.handles.entries) != 0 {
			t.Error("the failed open is still cached")
		}
	})
}

// If there are many names, the error lists the most similar names first.
func TestUnknownNameListsSimilarNames(t *testing.T) {
	t.Parallel()
	var names []string
	for c := 'a'; c <= 'z'; c++ {
		names = append(names, string(c)+" values")
	}
	names = append(names, "orders", "prices", "prices of yesterday")
	for wrong, meant := range map[string]string{"pricse": "prices", "price": "prices", "Prices": "prices", "oders": "orders", "prices of": "prices"} {
		if err := unknownName("stream", wrong, names); !strings.Contains(err.Error(), "available: \""+meant+"\", ") || !strings.HasSuffix(err.Error(), " and 19 more") {
			t.Errorf("%s: %v", wrong, err)
		}
	}
	if names[0] != "a values" {
		t.Errorf("the caller's list has changed: %v", names)
	}
}
