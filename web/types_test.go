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
			c.want(400, "two members", "PUT", "api/maps/stock?key=a", `{"n":1,"n":2}`, asJSON...) // declares no types
			c.want(200, `"ok":false`, "PUT", "api/maps/stock?key=a", "12", asJSON...)
			c.want(200, `{"value":13,`, "POST", "api/maps/stock/add?key=a", "")
			c.want(400, "int64", "PUT", "api/maps/stock?key=a", "1.5", asJSON...)
		})
		all.Go(func() { c.want(200, `{"value":5,`, "POST", "api/maps/hits/add?key=a", "5") })
		all.Go(func() { c.want(200, `{"value":1,`, "POST", "api/cells/count/add", "") })
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/prices?key=a", "1.5", asJSON...)
			c.want(200, `{"value":3.5,`, "POST", "api/maps/prices/add?key=a", "2")
		})
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/notes?key=a", `"12"`, asJSON...)
			c.want(400, "use a new collection", "PUT", "api/maps/notes?key=a", "12", asJSON...)
			c.want(400, "use a new collection", "POST", "api/maps/notes/add?key=a", "1")
			c.want(400, "use a new collection", "POST", "api/maps/notes/add?key=a", "1", asJSON...)
		})
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/orders?key=a", `{"sku": "\u00e9", "n": 2.0}`, asJSON...)
			c.want(200, `{"value":{"n":2,"sku":"é"},`, "PUT", "api/maps/orders?key=a", `null`, asJSON...)
			c.want(200, `"ok":true`, "PUT", "api/maps/orders?key=a", `plain text`, "If-Match", etagOf("null"))
			c.want(400, "not JSON", "PUT", "api/maps/orders?key=a", `{"n":1`)
			c.want(400, "JSON numbers", "POST", "api/maps/orders/add?key=a", "1")
			c.want(200, `"plain text"`, "GET", "api/maps/orders?key=a", "")
		})
		all.Go(func() {
			c.want(200, `"ok":false`, "PUT", "api/maps/ids?key=a", "10769150350006150715113082367", asJSON...)
			c.want(200, `{"value":10769150350006150715113082368,`, "POST", "api/maps/ids/add?key=a", "")
		})
		all.Go(func() {
			c.want(400, "must be json", "POST", "api/maps/mixed/add?key=a", "10", valuesHeader, "xml")
			c.want(200, `{"value":10,`, "POST", "api/maps/mixed/add?key=a", "10", valuesHeader, "json")
			c.want(200, `{"value":10.5,`, "POST", "api/maps/mixed/add?key=a", "0.5")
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
