package web

import (
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// The first write to an untyped collection declares its values as strings, numbers or any JSON.
func TestFirstWriteSetsTypes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		type text = collections.JSON
		for _, name := range []string{"stock", "hits", "prices", "notes", "orders", "ids", "mixed"} {
			must[*collections.Map[text, text]](t)(collections.NewMap[text, text](program, name, collections.Voter()))
		}
		must[*collections.Cell[text]](t)(collections.NewCell[text](program, "count", collections.Voter()))
		c := serve(t, gateway)
		asJSON := []string{"Content-Type", "application/json"}
		var all sync.WaitGroup // Each first write waits a second for a Go program, so run them concurrently.
		all.Go(func() {
			c.want(400, "two members", "PUT", "api/maps/stock/a", `{"n":1,"n":2}`, asJSON...) // declares no types
			c.want(200, `"ok":false`, "PUT", "api/maps/stock/a", "12", asJSON...)
			c.want(200, `{"value":13,`, "POST", "api/maps/stock/a/add", "")
			c.want(400, "int64", "PUT", "api/maps/stock/a", "1.5", asJSON...)
		})
		all.Go(func() { c.want(200, `{"value":5,`, "POST", "api/maps/hits/a/add", "5") })
		all.Go(func() { c.want(200, `{"value":1,`, "POST", "api/cells/count/add", "") })
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/prices/a", "1.5", asJSON...)
			c.want(200, `{"value":3.5,`, "POST", "api/maps/prices/a/add", "2")
		})
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/notes/a", `"12"`, asJSON...)
			c.want(400, "use a new collection", "PUT", "api/maps/notes/a", "12", asJSON...)
			c.want(400, "use a new collection", "POST", "api/maps/notes/a/add", "1")
			c.want(400, "use a new collection", "POST", "api/maps/notes/a/add", "1", asJSON...)
		})
		all.Go(func() {
			c.want(400, "pass the key as", "PUT", "api/maps/orders/a", `{}`, asJSON...)
			c.want(200, `"ok":false`, "PUT", "api/maps/orders?key=a", `{"sku": "\u00e9", "n": 2.0}`, asJSON...)
			c.want(200, `{"value":{"n":2,"sku":"é"},`, "PUT", "api/maps/orders/a", `null`, asJSON...)
			c.want(200, `"ok":true`, "PUT", "api/maps/orders/a", `plain text`, "If-Match", etagOf("null"))
			c.want(400, "not JSON", "PUT", "api/maps/orders/a", `{"n":1`)
			c.want(400, "JSON numbers", "POST", "api/maps/orders/a/add", "1")
			c.want(200, `"plain text"`, "GET", "api/maps/orders/a", "")
		})
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/ids/a", "10769150350006150715113082367", asJSON...)
			c.want(200, `{"value":10769150350006150715113082368,`, "POST", "api/maps/ids/a/add", "")
		})
		all.Go(func() {
			c.want(400, "must be json", "POST", "api/maps/mixed/a/add", "10", valuesHeader, "xml")
			c.want(200, `{"value":10,`, "POST", "api/maps/mixed/a/add", "10", valuesHeader, "json")
			c.want(200, `{"value":10.5,`, "POST", "api/maps/mixed/a/add", "0.5")
		})
		all.Wait()
	})
}

// The command and the page use "vec" where the API has "lists", so errors point to the correct path.
func TestVecsAreLists(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, gateway := twoNodes(t)
		c := serve(t, gateway)
		c.want(404, "api/lists", "GET", "api/vecs/messages", "")
		c.want(404, "api/lists", "GET", "api/vec", "")
		c.want(400, "lists", "GET", "api/follow?of=vecs/messages", "")
	})
}
