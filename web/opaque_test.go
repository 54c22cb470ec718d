package web

import (
	"context"
	"errors"
	"strings"
	"testing"
	"uuid"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

// amount has binary methods, like a decimal. Its text form "1250" is valid Base64.
type amount [2]byte

func (a amount) MarshalBinary() ([]byte, error) { return a[:], nil }

func (a *amount) UnmarshalBinary(b []byte) error {
	if len(b) != len(a) {
		return errors.New("not an amount")
	}
	*a = amount(b)
	return nil
}

type invoice struct{ Total amount }

func TestTextFormOverHTTP(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		ctx, first := t.Context(), invoice{amount{1, 2}}
		m := must[*collections.Map[amount, invoice]](t)(collections.NewMap[amount, invoice](program, "m", collections.Voter()))
		if _, err := m.Put(ctx, amount{0, 1}, first); err != nil {
			t.Fatal(err)
		}
		must[*streams.Consumer[invoice]](t)(streams.Consume[invoice](program, streams.Named("s")))
		must[*functions.Handler](t)(functions.Serve(program, "f", func(_ context.Context, v invoice) (invoice, error) { return v, nil }))
		c := serve(t, gateway)

		for _, text := range []string{`"1250"`, `"12.5"`, `1250`, `"123e4567e89b12d3a456426614174000"`, `"AQI="`} {
			body := `{"Total":` + text + `}`
			c.want(400, "collections.JSONValues()", "PUT", "api/maps/m?key=base64:AAE=", body)
			c.want(400, "field Total must be", "POST", "api/streams/s", body)
			c.want(400, "field Total must be", "POST", "api/functions/f", body)
		}
		const value = `{"Total":"base64:AQI="}`
		for _, method := range []string{"PUT", "GET", "DELETE"} {
			body := map[string]string{"PUT": value}[method]
			c.want(400, "the key must be", method, "api/maps/m?key=1250", body)
			c.want(400, "keys are strings", method, "api/maps/m?key=AAE=", body)
		}
		c.want(200, value, "POST", "api/functions/f", value)

		c.want(200, `"key":"base64:AAE="`, "GET", "api/maps/m", "")
		read := c.want(200, value, "GET", "api/maps/m?key=base64:AAE=", "")
		c.want(200, "", "PUT", "api/maps/m?key=base64:AAI=", read)
		if err := m.Strong(ctx); err != nil {
			t.Fatal(err)
		}
		for _, key := range []amount{{0, 1}, {0, 2}} {
			if got, _ := m.Get(key); got != first || m.Len() != 2 {
				t.Errorf("the key %v has %v among %d entries", key, got, m.Len())
			}
		}
	})
}

// An import takes Base64 without the prefix only from an export of an earlier release that had opaque types.
func TestImportOfOpaqueValues(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		type text = collections.JSON
		ctx, key, want := t.Context(), amount{0, 1}, invoice{amount{1, 2}}
		m := must[*collections.Map[amount, invoice]](t)(collections.NewMap[amount, invoice](program, "m", collections.Voter()))
		if _, err := m.Put(ctx, key, want); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := m.Export(ctx, &out); err != nil {
			t.Fatal(err)
		}
		script := must[*collections.MapClient[text, text]](t)(collections.NewMapClient[text, text](gateway, "m"))
		const bare = `{"key":"AAE=","value":{"Total":"AQI="}}` + "\n"
		export := out.String()
		for input, problem := range map[string]string{
			export:                         "",
			strings.Split(export, "\n")[1]: "",
			`{"collection":"map","name":"m","keys":"binary/1 binary(web.amount)","values":"postcard/1 {Total binary(web.amount)}"}` + "\n" +
				bare + `{"elements":1}`: "",
			`{"collection":"map","name":"m","keys":"postcard/1 string","values":"binary/1 binary(stream.document)"}` + "\n" +
				bare + `{"elements":1}`: "the key must be",
			bare: "the key must be",
			strings.Replace(export, "base64:AQI=", "1250", 1): "field Total must be",
		} {
			if _, err := m.Clear(ctx); err != nil {
				t.Fatal(err)
			}
			_, err := script.Import(ctx, strings.NewReader(input))
			if (err == nil) != (problem == "") || (err != nil && !strings.Contains(err.Error(), problem)) {
				t.Errorf("%s: got %v, want %q", input, err, problem)
			}
			if err := m.Strong(ctx); err != nil {
				t.Fatal(err)
			}
			if got, _ := m.Get(key); (got == want) != (problem == "") {
				t.Errorf("%s: the value is %v", input, got)
			}
		}
	})
}

func TestErrorsNameRemedy(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[uuid.UUID, invoice]](t)(collections.NewMap[uuid.UUID, invoice](program, "m", collections.Voter()))
		if _, err := m.Put(t.Context(), uuid.Max(), invoice{}); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		for _, method := range []string{"PUT", "GET", "DELETE"} {
			body := map[string]string{"PUT": `{"Total":"base64:AQI="}`}[method]
			for _, want := range []string{"the key must be [16]uint8, a list of 16 numbers", "keys are strings"} {
				c.want(400, want, method, "api/maps/m?key="+uuid.Max().String(), body)
			}
		}
		const entry = "api/maps/m?key=[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,1]"
		c.want(400, "names are case-sensitive, and valid fields are Total", "PUT", entry, `{"total":"base64:AQI="}`)
		c.want(400, "field Total is missing; send it", "PUT", entry, `{}`)
		c.want(200, "", "PUT", entry, `{"Total":"base64:AQI="}`)
	})
}
