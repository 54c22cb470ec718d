package web

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

type envelope struct {
	Body json.RawMessage
	Data []byte
}

func TestRawMessageOverHTTP(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		ctx := t.Context()
		m := must[*collections.Map[string, envelope]](t)(collections.NewMap[string, envelope](program, "m", collections.Voter()))
		bodies := map[string]string{"valid": `"done"`, "invalid": "no JSON", "empty": ""}
		for key, body := range bodies {
			if _, err := m.Put(ctx, key, envelope{Body: json.RawMessage(body)}); err != nil {
				t.Fatal(err)
			}
		}
		c := serve(t, gateway)
		for _, text := range []string{`"done"`, `"not done"`, `{"a":1}`, `[49,50]`, `1250`} {
			c.want(400, "collections.JSONValues()", "PUT", "api/maps/m?key=valid", `{"Body":`+text+`}`)
		}
		c.want(200, `{"Body":"ImRvbmUi","Data":""}`, "GET", "api/maps/m?key=valid", "")
		c.want(200, "", "PUT", "api/maps/m?key=bytes", `{"Data":"done"}`)
		c.want(200, `{"Body":"","Data":"done"}`, "GET", "api/maps/m?key=bytes", "")
		c.want(200, "", "PUT", "api/maps/m?key=previous", `{"Body":"MQ==","Body:json":{},"Data":""}`) // as in an export of v0.14
		for key := range bodies {
			c.want(200, "", "PUT", "api/maps/m?key=copy-"+key, c.want(200, "", "GET", "api/maps/m?key="+key, ""))
		}
		if err := m.Strong(ctx); err != nil {
			t.Fatal(err)
		}
		for key, body := range bodies {
			if got, ok := m.Get("copy-" + key); !ok || string(got.Body) != body {
				t.Errorf("the copy of %q is %q", body, got.Body)
			}
		}

		var export strings.Builder
		if err := m.Export(ctx, &export); err != nil {
			t.Fatal(err)
		}
		const unmarked = `{"collection":"map","name":"m","values":"postcard/1 {Body []u8, Data []u8}"}
{"key":"invalid","value":{"Body":"bm8gSlNPTg==","Data":""}}
{"elements":1}`
		const markedByPrevious = `{"collection":"map","name":"m","values":"postcard/1 {Body []u8, Body:json {}, Data []u8}"}
{"key":"invalid","value":{"Body":"bm8gSlNPTg==","Body:json":{},"Data":""}}
{"elements":1}`
		for _, input := range []string{export.String(), unmarked, markedByPrevious} {
			if _, err := m.Clear(ctx); err != nil {
				t.Fatal(err)
			}
			if _, err := m.Import(ctx, strings.NewReader(input)); err != nil {
				t.Fatal(err)
			}
			if got, _ := m.Get("invalid"); string(got.Body) != bodies["invalid"] {
				t.Errorf("%s: the body is %q", input, got.Body)
			}
		}
	})
}

// A []byte has the description that earlier releases declared for a json.RawMessage.
func TestRawMessageInEarlierCollection(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		ctx := t.Context()
		type earlier struct{ Body, Data []byte }
		old := must[*collections.Map[string, earlier]](t)(collections.NewMap[string, earlier](program, "m", collections.Voter()))
		if _, err := old.Put(ctx, "k", earlier{[]byte("1"), []byte("kept")}); err != nil {
			t.Fatal(err)
		}
		declared := old.Status().Values
		same := must[*collections.MapClient[string, envelope]](t)(collections.NewMapClient[string, envelope](gateway, "m"))
		replica := must[*collections.Map[string, envelope]](t)(collections.NewMap[string, envelope](gateway, "m"))
		if _, err := same.Put(ctx, "a", envelope{}); err != nil {
			t.Fatal(err)
		}
		if _, err := replica.Put(ctx, "b", envelope{}); err != nil {
			t.Fatal(err)
		}
		if got := replica.Status().Values; !slices.Equal(got, declared) {
			t.Errorf("the upgrade has changed the types to %q", got)
		}

		// The marker is not an added field, so this type is not taken for a rename.
		type later struct{ Body json.RawMessage }
		next := must[*collections.MapClient[string, later]](t)(collections.NewMapClient[string, later](gateway, "m"))
		if _, err := next.Put(ctx, "k", later{json.RawMessage("2")}); err != nil {
			t.Fatal(err)
		}
		if err := old.Strong(ctx); err != nil {
			t.Fatal(err)
		}
		if got, _ := old.Get("k"); string(got.Body) != "2" || string(got.Data) != "kept" {
			t.Errorf("the earlier type reads %q", got)
		}
		serve(t, gateway).want(400, "json.RawMessage", "PUT", "api/maps/m?key=k", `{"Body":"done"}`)
	})
}
