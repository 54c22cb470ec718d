package web

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// listing describes how a test changes and lists one collection. Each element has a unique name.
type listing struct {
	name string
	path string // ends with ? or &
	// add and remove get the position of the element in the test's list of names, which only a list uses.
	add, remove func(name string, at int)
	field, key  string // the array of a page, and the field of its objects that has the name
}

// page reads one page, and returns its names and the after parameter of the following page.
func (l *listing) page(c *client, limit int, after string) (names []string, next string) {
	c.t.Helper()
	path := fmt.Sprint(l.path, "limit=", limit)
	if after != "" {
		path += "&after=" + url.QueryEscape(after)
	}
	var page map[string]any
	if err := json.Unmarshal([]byte(c.want(200, "", "GET", path, "")), &page); err != nil {
		c.t.Fatal(err)
	}
	for _, element := range page[l.field].([]any) {
		if l.key != "" {
			element = element.(map[string]any)[l.key]
		}
		names = append(names, element.(string))
	}
	next, _ = page["cursor"].(string)
	if next == "" {
		next, _ = page["next"].(string)
	}
	return names, next
}

// listings opens a collection for each paged listing of the API.
func listings(t *testing.T, random *rand.Rand) (*client, []listing) {
	program, gateway := twoNodes(t)
	must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "c"))
	must[*collections.Set[string]](t)(collections.NewSet[string](program, "c"))
	must[*collections.Vec[string]](t)(collections.NewVec[string](program, "c"))
	must[*collections.KeyedLock](t)(collections.NewKeyedLock(program, "c"))
	must[*collections.Log[string]](t)(collections.NewLog[string](program, "c"))
	for _, name := range []string{"all", "failed", "completed"} {
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, name))
		if _, err := q.SetPolicy(t.Context(), collections.JobPolicy{ResultTTL: 1 << 50}); err != nil {
			t.Fatal(err)
		}
	}
	c := serve(t, gateway)
	send := func(method, path, body string) (reply struct {
		ID     string
		Offset int
	}) {
		t.Helper()
		_ = json.Unmarshal([]byte(c.want(200, "", method, "api/"+path, body)), &reply)
		return reply
	}
	byKey := func(method, path, body string) func(string, int) {
		return func(name string, _ int) { send(method, path+name, body) }
	}
	push := func(queue, name string) {
		send("PUT", fmt.Sprintf("queues/%s?key=%s&priority=%d", queue, name, random.IntN(3)), "v")
	}
	settle := func(queue, action, body string) func(string, int) {
		return func(name string, _ int) {
			push(queue, name)
			send("POST", "queues/"+queue+"/jobs/"+send("POST", "queues/"+queue+"/take", "").ID+action, body)
		}
	}
	leases, offsets := make(map[string]string), make(map[string]int)
	return c, []listing{
		{"map", "api/maps/c?", byKey("PUT", "maps/c?key=", "v"), byKey("DELETE", "maps/c?key=", ""), "entries", "key"},
		{"set", "api/sets/c?", byKey("PUT", "sets/c?key=", ""), byKey("DELETE", "sets/c?key=", ""), "elements", ""},
		{"list", "api/lists/c?",
			func(name string, at int) { send("POST", fmt.Sprint("lists/c/", at), name) },
			func(_ string, at int) { send("DELETE", fmt.Sprint("lists/c/", at), "") }, "elements", ""},
		{"queue", "api/queues/all?", func(name string, _ int) { push("all", name) }, byKey("DELETE", "queues/all?key=", ""), "entries", "key"},
		{"dead letters", "api/queues/failed?state=failed&", settle("failed", "/fail?permanent", "bad"),
			byKey("DELETE", "queues/failed?key=", ""), "entries", "key"},
		{"completed jobs", "api/queues/completed/jobs/completed?", settle("completed", "/done", ""), nil, "entries", "key"},
		{"keyed lock", "api/keyedlocks/c?",
			func(name string, _ int) {
				leases[name] = send("POST", "keyedlocks/c/acquire?lease=1h&key="+name, "").ID
			},
			func(name string, _ int) { send("POST", "keyedlocks/c/leases/"+leases[name]+"/release", "") }, "holders", "key"},
		{"dead letters of workers", "api/logs/c/workers/w/jobs/failed?",
			func(name string, _ int) {
				send("POST", "logs/c", name)
				item := send("POST", "logs/c/workers/w/take", "")
				offsets[name] = item.Offset
				send("POST", "logs/c/workers/w/jobs/"+item.ID+"/fail?permanent", "bad")
			},
			func(name string, _ int) {
				send("POST", fmt.Sprint("logs/c/workers/w/jobs/failed/retry?offset=", offsets[name]), "")
				send("POST", "logs/c/workers/w/jobs/"+send("POST", "logs/c/workers/w/take", "").ID+"/done", "")
			}, "items", "value"},
		{"sources", "api/logs/c/sources/list?", byKey("POST", "logs/c?sequence=1&source=", "v"),
			byKey("POST", "logs/c/sources/delete?source=", ""), "sources", "name"},
	}
}

// A paged listing yields each element that exists throughout it exactly once, while random elements are added and removed.
func TestListingsBesideChanges(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		vtime.Run(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			c, all := listings(t, random)
			for _, l := range all {
				var present []string
				add := func() {
					name, at := fmt.Sprintf("e%x", random.Uint64()), random.IntN(len(present)+1)
					l.add(name, at)
					present = slices.Insert(present, at, name)
				}
				for range 30 {
					add()
				}
				initial, seen := slices.Clone(present), make(map[string]int)
				for names, after := l.page(c, 3, ""); ; names, after = l.page(c, 2+random.IntN(4), after) {
					for _, name := range names {
						seen[name]++
					}
					if after == "" {
						break
					}
					for range random.IntN(4) {
						if at := random.IntN(len(present)); l.remove != nil && random.IntN(3) > 0 {
							l.remove(present[at], at)
							present = slices.Delete(present, at, at+1)
						} else {
							add()
						}
					}
				}
				for _, name := range initial {
					if seen[name] > 1 || seen[name] == 0 && slices.Contains(present, name) {
						t.Errorf("seed %d, %s: %s was listed %d times", seed, l.name, name, seen[name])
					}
				}
			}
		})
	}
}

// A listing ends although its loop replaces each element with a new one at the end.
func TestListingEnds(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const count = 9
		c, all := listings(t, rand.New(rand.NewPCG(1, 0)))
		run := func(l *listing, afterPage func(names []string)) {
			seen := 0
			for names, after := l.page(c, 2, ""); seen <= count; names, after = l.page(c, 2, after) {
				seen += len(names)
				if after == "" {
					break
				}
				afterPage(names)
			}
			if seen != count {
				t.Errorf("%s: listed %d elements, want %d", l.name, seen, count)
			}
		}
		fill := func(l *listing) {
			for i := range count {
				l.add(fmt.Sprint("e", i), i)
			}
		}
		list, queue := &all[2], &all[3]
		for _, l := range []*listing{list, queue} {
			fill(l)
			run(l, func(names []string) {
				for _, name := range names {
					l.remove(name, 0)
					l.add(name+"x", count-1)
				}
			})
		}
	})
}

// A listing of a list fails if the member cannot follow the elements since the previous page.
func TestListingThatHasLostItsPlace(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1).Node(0)
		list := must[*collections.Vec[string]](t)(collections.NewVec[string](net, "c"))
		extend := func(n int) {
			if _, err := list.Extend(t.Context(), make([]string, n)...); err != nil {
				t.Fatal(err)
			}
		}
		c, l := serve(t, net), listing{path: "api/lists/c?", field: "elements"}
		for _, change := range []func(){
			func() { c.want(200, "", "POST", "api/lists/c/clear", "") },
			func() { extend(50_000) },
		} {
			extend(5)
			_, after := l.page(c, 2, "")
			c.want(200, "", "POST", "api/lists/c/pop", "")
			change()
			c.want(409, `"code":"aborted"`, "GET", l.path+"after="+after, "")
		}
	})
}

// A loop removes each element of a list as it lists it, although one page is larger than the retained changes.
func TestListingOfLargeElements(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const count = 120
		net := vtime.Net(t, 1).Node(0)
		list := must[*collections.Vec[string]](t)(collections.NewVec[string](net, "c"))
		for i := range count {
			if _, err := list.PushBack(t.Context(), fmt.Sprintf("%-100000d", i)); err != nil {
				t.Fatal(err)
			}
		}
		c, l, seen := serve(t, net), listing{path: "api/lists/c?", field: "elements"}, 0
		for names, after := l.page(c, count, ""); ; names, after = l.page(c, count, after) {
			for _, name := range names {
				if first, err := list.PopFront(t.Context()); err != nil || first.Value != name {
					t.Fatalf("listed %.5s, but the first element is %.5s: %v", name, first.Value, err)
				}
				seen++
			}
			if after == "" {
				break
			}
		}
		if seen != count {
			t.Errorf("listed %d elements, want %d", seen, count)
		}
	})
}

// A number in after is a position, and a damaged cursor is rejected instead of ending the listing.
func TestQueueListingByPosition(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, false)
		for _, key := range []string{"a", "b", "c", "d", "e"} {
			c.want(200, "", "PUT", "api/queues/q?key="+key, "v")
		}
		l, after := listing{path: "api/queues/q?", field: "entries", key: "key"}, "1"
		for i, want := range []string{"b", "c", "d"} {
			names, next := l.page(c, 1, after)
			if position, _, _ := strings.Cut(next, "."); !slices.Equal(names, []string{want}) || position != fmt.Sprint(i+2) {
				t.Fatalf("after %s: got %v and the cursor %s, want %s and the position %d", after, names, next, want, i+2)
			}
			after = next
		}
		const first, position = "api/queues/q?limit=1&strong=true", `"next":"1",`
		c.want(200, position, "GET", first, "")
		c.want(200, position, "GET", first, "", "User-Agent", "node", "Cache-Control", "no-cache")
		c.want(200, position, "GET", first, "", "User-Agent", "", "Accept-Encoding", "")
		for _, damaged := range []string{"x", "-1", "2.AA", after[:len(after)-1], "1" + after} {
			c.want(400, `"field":"after"`, "GET", "api/queues/q?after="+damaged, "")
		}
	})
}

// The keys parameter reads the same entries as the key parameter.
func TestListingOfKeys(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.want(outsider, 200, `"missing":[0]`, `GET maps/c?keys=["a"]`, "")
		for i, key := range []string{"", "1.0", "null"} {
			c.want(0, 200, "", "PUT maps/c?key="+key, fmt.Sprint(i))
		}
		c.want(outsider, 200, `[{"key":"null","value":2},{"key":"1.0","value":1},{"key":"","value":0}]`, `GET maps/c?keys=[null,1.0,1,""]`, "")
		c.want(outsider, 400, "JSON array", "GET maps/c?keys=a", "")
		c.want(outsider, 400, "cannot be combined", "GET maps/c?keys=[]&prefix=a", "")
	})
}
