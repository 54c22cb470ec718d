package status

import (
	"encoding/json"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

// A response of a few megabytes must not take gigabytes of memory when it is decoded.
func TestDecodeTakesBoundedMemory(t *testing.T) {
	const size = 1 << 20
	for name, element := range map[string]string{"empty": `{}, `, "wrong": `0,`, "null": "null,\n", "text": `"",`} {
		field := "groups"
		if name == "text" {
			field = "notes"
		}
		body := []byte(`{"` + field + `":[` + strings.Repeat(element, size/len(element)) + `""]}`)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var n Node
		err := json.Unmarshal(body, &n)
		runtime.ReadMemStats(&after)
		if (err == nil) != (name == "text") || len(n.Notes) > maxStrings {
			t.Errorf("%s: %v, %d notes", name, err, len(n.Notes))
		}
		if took := after.TotalAlloc - before.TotalAlloc; took > 50<<20 {
			t.Errorf("%s: %d MB were allocated", name, took>>20)
		}
	}
}

// The smallest elements that a node can send are accepted, and duplicate groups are dropped.
func TestDecodeAcceptsSmallElements(t *testing.T) {
	t.Parallel()
	in := Node{
		Addrs: []string{`["`, `\`, ",,,,"}, Peers: []Peer{}, Notes: []string{},
		Groups: []Group{}, Functions: []Function{}, Connections: []Connection{{}}, Stores: []Store{{}},
		Streams: []Stream{{Channels: make([]Channel, 1000), Refused: []string{}}},
	}
	for n := range 100 {
		in.Groups = append(in.Groups, Group{ID: id.ID{byte(n)}, Conflicts: []string{}, Members: make([]Member, 10), Notes: []string{}, Lineage: []Ancestor{}})
	}
	body, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	var out Node
	if err := json.Unmarshal(body, &out); err != nil || !reflect.DeepEqual(in, out) {
		t.Errorf("%v: %+v", err, out)
	}
	twice := in
	twice.Groups = append(twice.Groups, in.Groups...)
	if body, err = json.Marshal(twice); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(body, &out); err != nil || len(out.Groups) != len(in.Groups) {
		t.Errorf("each group twice: %d groups, %v", len(out.Groups), err)
	}
}
