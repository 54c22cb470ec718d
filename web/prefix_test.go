package web

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestDeletePrefix(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		const request = "POST maps/c/delete-prefix"
		c.want(outsider, 200, `"value":0,"ok":false`, request+"?prefix=a", "")
		c.want(0, 200, "", "POST maps/c/txn", `{"put":[{"key":"a/1","value":1},{"key":"a/2","value":2},{"key":"a0","value":3}]}`)
		for _, query := range []string{"", "?prefix=", "?prefix=%ff", "?prefix=a&prefix=b"} {
			c.want(outsider, 400, `"effect":"none"`, request+query, "")
		}
		c.once(200, `"value":2,"ok":true`, request+"?prefix=a/", "")
		c.want(0, 200, `[{"key":"a0","value":3}]`, "GET maps/c", "")

		numbers := must[*collections.Map[int, price]](c.t)(collections.NewMap[int, price](c.Node(0), "numbers"))
		mustSucceed[collections.Outcome[price]](c.t)(numbers.Put(c.t.Context(), 1, price{}))
		c.want(0, 400, "string keys", "POST maps/numbers/delete-prefix?prefix=1", "")
		c.want(0, 400, "string keys", "GET follow?of=maps/numbers/prefix/1", "")
		for _, path := range []string{"sets/c/prefix/a", "maps/c/other/a", "maps/c/prefix/a/b"} {
			c.want(0, 400, "cannot subscribe", "GET follow?of="+path, "")
		}

		issue := c.withScopes()
		c.want(outsider, 403, "write:map/c", request+"?prefix=a", "", issue("read:c")...)
		c.want(outsider, 403, "read:map/c", "GET follow?of=maps/c/prefix/a", "", issue("read:prefix")...)
	})
}

// A subscriber gets the same events whether the member or the server filters them.
func TestFollowPrefix(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for name, test := range map[string]struct {
		otherKeys       int
		untyped, shared bool
	}{
		"at the limit":   {otherKeys: maxFilteredWatches - 1},
		"past the limit": {otherKeys: maxFilteredWatches, shared: true},
		"without types":  {untyped: true, shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, []*kind{mapKind}, func(c *cluster) {
				const query = "of=maps/c/prefix/a%252F"
				h := c.handlers[outsider]
				put := func(key, value string) { c.want(0, 200, "", "PUT maps/c?key="+key, `"`+value+`"`) }
				if !test.untyped {
					put("a", "")
				}
				for i := range test.otherKeys {
					subscribe(c.t, h, fmt.Sprint("of=maps/c/", i), "").expect("reset", "ready")
				}
				sub := subscribe(c.t, h, query, "")
				sub.expect(`{"of":"maps/c/prefix/a%2F","kind":"reset"}`, "ready")
				if got := h.(*server).hub.has("maps/c"); got != test.shared {
					c.t.Errorf("the server watches the whole map: %t", got)
				}
				for _, key := range []string{"a", "a/", "a0", "a/1"} {
					put(key, "")
				}
				sub.expect(`"key":"a/"`, `"key":"a/1"`)
				lastEvent := sub.id

				// The ID of a heartbeat is valid at every member after other keys have replaced the retained changes.
				for range 4 {
					put("b", strings.Repeat("x", 700<<10))
				}
				for sub.id == lastEvent && sub.lines.Scan() {
					if id, ok := strings.CutPrefix(sub.lines.Text(), "id: "); ok {
						sub.id = id
					}
				}
				sub.stop()
				put("a/2", "")
				for _, other := range c.handlers {
					subscribe(c.t, other, query, sub.id).expect(`"key":"a/2"`)
				}

				sub = subscribe(c.t, h, query, resetPosition)
				sub.expect("reset", `"key":"a/"`, `"key":"a/1"`, `"key":"a/2"`, "ready")
				changes := subscribe(c.t, h, query+"&changes", "")
				changes.expect("ready")
				c.want(0, 200, "", "POST maps/c/delete-prefix?prefix=a", "")
				c.want(0, 200, "", "POST maps/c/clear", "")
				for _, r := range []*eventReader{subscribe(c.t, h, query, sub.id), sub, changes} {
					r.expect(`"deleted","key":"a/"`, `"deleted","key":"a/1"`, `"deleted","key":"a/2"`, "cleared")
				}
			})
		})
	}
}

// A deletion that exceeds the retained changes resets the subscribers of its keys.
func TestFollowLargeDeletion(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		for i := range 5 {
			c.want(0, 200, "", fmt.Sprint("PUT maps/c?key=ab", i), `"`+strings.Repeat("x", 900<<10)+`"`)
		}
		c.want(0, 200, "", "PUT maps/c?key=ac", `""`)
		c.want(0, 200, "", "PUT maps/c?key=b", `""`)
		sub := subscribe(c.t, c.handlers[outsider], "changes&of=maps/c/prefix/a", "")
		sub.expect("ready")
		c.want(0, 200, `"value":5`, "POST maps/c/delete-prefix?prefix=ab", "")
		sub.expect("reset", `"key":"ac"`, "ready")
		c.want(0, 200, "", "DELETE maps/c?key=ac", "")
		sub.expect(`"deleted","key":"ac"`)
	})
}

// After a reset to a history with lower versions, a heartbeat does not move a subscriber back to the previous history.
func TestPrefixPositionAfterReset(t *testing.T) {
	withCluster(t, nil, func(c *cluster) {
		const before, after = 1 << 60, 2 << 60
		k := &kind{changes: func(context.Context, handle, collections.Version, bool) iter.Seq2[change, error] {
			return func(yield func(change, error) bool) {
				_ = yield(change{kind: collections.Cleared, version: 50, resume: before + 50}, nil) &&
					yield(change{kind: collections.Reset, version: 5, resume: after + 5}, nil)
			}
		}}
		f := newFeed(&c.handlers[0].(*server).hub.waker, maxFeedEvents, maxFeedBytes)
		w := &collectionWatch{kind: k, collection: &cachedCollection{Conn: new(jsoncollection.Conn)}, source: &source{feed: f}}
		w.run(before + 40)
		want := formatPosition(after+5, 5)
		sub := &subscription{feed: f, next: f.next(), seen: 5, position: want}
		w.advance(sub)
		if sub.position != want {
			c.t.Errorf("got position %q, want %q", sub.position, want)
		}
	})
}
