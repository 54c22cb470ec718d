package stored

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
)

// format9 has values above 1 MiB, whose groups have the mark wire.LargeValues. It also has the JSON rules and the
// marked json.RawMessage, which are stored as types and need no new format.
var format9 = map[string]opener{
	"large values":   largeValues,
	"large items":    largeItems,
	"large results":  largeResults,
	"standard JSON":  flights,
	"described JSON": flights,
	"raw JSON":       rawJSON,

	// These have both a snapshot and their whole log, for TestSnapshotBytes.
	"replayed values":  largeValues,
	"replayed items":   largeItems,
	"replayed results": largeResults,
}

// largest is close to the size limit of values, items and results.
var largest = strings.Repeat("y", collections.MaxAppendBytes-16)

func largeValues(n *node, name string) section {
	m := current(n, must(collections.NewMap[string, string](n.Network, name)))
	return section{func() (text string) {
		for key, value := range m.All() {
			text += fmt.Sprintln(key, digest(value))
		}
		return text
	}, func() {
		equal("the size of the replaced value", len(must(m.Put(n.ctx, "first", largest)).Value), 1<<20+1)
		value, _ := m.Get("first")
		equal("the new value", digest(value), digest(largest))
	}}
}

func largeItems(n *node, name string) section {
	l := openLog[string](n, name)
	return section{func() string {
		return lines(items(n, l), func(item collections.Item[string]) string {
			return fmt.Sprint(item.Offset, " ", digest(item.Value))
		})
	}, func() {
		equal("the offset of the new item", must(l.Append(n.ctx, largest)).First, 4)
		equal("the new item", digest(items(n, l)[3].Value), digest(largest))
	}}
}

// largeResults opens a queue with two completed jobs. The job "first" runs again, and gets a new result.
func largeResults(n *node, name string) section {
	q := openQueue(n, name)
	return section{func() string {
		return lines([]string{"first", "second"}, func(key string) string {
			s := must(q.JobStatus(n.ctx, key))
			return fmt.Sprint(key, " ", s.State, " ", digest(string(s.Result)))
		})
	}, func() {
		must(q.Enqueue(n.ctx, collections.JobSpec[int, string, string]{Key: "first"}))
		job := must(q.Take(n.ctx, decades))
		check(job.SetResult(largest))
		check(job.Done(n.ctx))
		equal("the new result", digest(string(must(q.Wait(n.ctx, "first")).Result)), digest(`"`+largest+`"`))
	}}
}

// openWithJSON opens a map with a Go type and with JSON. The text has the value types, and each value in both forms.
func openWithJSON[V any](n *node, name string) (*collections.Map[string, V], *collections.Map[string, collections.JSON], func() string) {
	m := current(n, must(collections.NewMap[string, V](n.Network, name)))
	untyped := current(n, must(collections.NewMap[string, collections.JSON](n.Network, name)))
	return m, untyped, func() string {
		text := fmt.Sprintf("%q\n", m.Status().Values)
		for key, value := range m.All() {
			asJSON, _ := untyped.Get(key)
			text += fmt.Sprintln(key, value, asJSON)
		}
		return text
	}
}

// flight has different JSON under each rule.
type flight struct {
	Delay int `json:"delay"`
	Gate  netip.Addr
	Photo []byte
}

// flights opens a map with JSON values. New values must follow its stored rule in both directions.
func flights(n *node, name string) section {
	m, untyped, text := openWithJSON[flight](n, name)
	return section{text, func() {
		stored, _ := m.Get("second")
		storedJSON, _ := untyped.Get("second")
		must(m.Put(n.ctx, "from Go", stored))
		must(untyped.Put(n.ctx, "from JSON", storedJSON))
		asJSON, _ := untyped.Get("from Go")
		equal("the JSON of a Go value", asJSON, storedJSON)
		asGo, _ := m.Get("from JSON")
		equal("the Go value of JSON", fmt.Sprint(asGo), fmt.Sprint(stored))
	}}
}

type notice struct {
	Name string
	Body json.RawMessage
}

func (e notice) String() string { return fmt.Sprintf("%s %#q", e.Name, string(e.Body)) }

// rawJSON opens a map whose value type marks a json.RawMessage. Without the marker, the word "text" would pass as
// Base64.
func rawJSON(n *node, name string) section {
	m, untyped, text := openWithJSON[notice](n, name)
	return section{text, func() {
		_, err := untyped.Put(n.ctx, "script", `{"Name": "script", "Body": "text"}`)
		equal(fmt.Sprintf("the error %q names the type", err), strings.Contains(fmt.Sprint(err), "json.RawMessage"), true)
		must(m.Put(n.ctx, "third", notice{"third", json.RawMessage("[3]")}))
		equal("the number of value types", len(m.Status().Values), 1)
	}}
}
