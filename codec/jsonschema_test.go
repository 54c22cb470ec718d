package codec

import (
	"fmt"
	"strings"
	"testing"
)

func TestJSONSchema(t *testing.T) {
	t.Parallel()
	for description, want := range map[string]string{
		"bool":                `{"type":"boolean"}`,
		"u8":                  `{"maximum":255,"minimum":0,"type":"integer"}`,
		"i16":                 `{"maximum":32767,"minimum":-32768,"type":"integer"}`,
		"u64":                 `{"maximum":18446744073709551615,"minimum":0,"type":"integer"}`,
		"i64":                 `{"maximum":9223372036854775807,"minimum":-9223372036854775808,"type":"integer"}`,
		"f64":                 `{"anyOf":[{"type":"number"},{"enum":["NaN","+Inf","-Inf"]}]}`,
		"time":                `{"format":"date-time","type":"string"}`,
		"[]u8":                `{"contentEncoding":"base64","type":"string"}`,
		"[2]string":           `{"items":{"type":"string"},"maxItems":2,"minItems":2,"type":"array"}`,
		"?string":             `{"anyOf":[{"type":"string"},{"type":"null"}]}`,
		"??string":            `{"anyOf":[{"items":{"anyOf":[{"type":"string"},{"type":"null"}]},"maxItems":1,"minItems":1,"type":"array"},{"type":"null"}]}`,
		"map[string]bool":     `{"additionalProperties":{"type":"boolean"},"type":"object"}`,
		"map[i8]bool":         `{"additionalProperties":{"type":"boolean"},"propertyNames":{"pattern":"^-?[0-9]+$"},"type":"object"}`,
		"map[bool]string":     `{"items":{"maxItems":2,"minItems":2,"prefixItems":[{"type":"boolean"},{"type":"string"}],"type":"array"},"type":"array"}`,
		"{A string, B bool}":  `{"additionalProperties":false,"properties":{"A":{"type":"string"},"B":{"type":"boolean"}},"type":"object"}`,
		"<3 string>":          `{"oneOf":[{"additionalProperties":false,"properties":{"3":{"type":"string"}},"required":["3"],"type":"object"}]}`,
		"{Next ?#0}":          `{"additionalProperties":false,"properties":{"Next":{"anyOf":[{},{"type":"null"}]}},"type":"object"}`,
		"binary(netip.Addr)":  `{"description":"netip.Addr","type":"string"}`,
		"binary(shop.Secret)": `{"description":"shop.Secret","pattern":"^base64:","type":"string"}`,
	} {
		if got, err := JSONSchema("postcard/1", description); err != nil || string(got) != want {
			t.Errorf("%s:\ngot  %s, %v\nwant %s", description, got, err, want)
		}
	}
	if got, err := JSONSchema("cbor/1", ""); err != nil || string(got) != "{}" {
		t.Errorf("CBOR: got %s, %v", got, err)
	}
	if _, err := JSONSchema("postcard/1", "{"); err == nil {
		t.Error("JSONSchema accepted an invalid description")
	}
}

// A short description can describe a type whose size doubles with each field.
func TestJSONSchemaIsBounded(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString("{a0 {x bool}")
	last, opened := 1, 2
	for n := 1; n < 60; n++ {
		fmt.Fprintf(&b, ", a%d {x ?#%d, y ?#%d}", n, last, last)
		last, opened = opened, opened+3 // the struct and two pointers
	}
	b.WriteString("}")
	got, err := JSONSchema("postcard/1", b.String())
	if err != nil || len(got) > 1<<20 {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
}
