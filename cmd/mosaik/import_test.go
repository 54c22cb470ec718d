package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/collections"
)

// gate has binary methods, so an export shows it as Base64 with a prefix.
type gate struct{ name string }

func (g gate) MarshalBinary() ([]byte, error)  { return []byte(g.name), nil }
func (g *gate) UnmarshalBinary(b []byte) error { g.name = string(b); return nil }

// The export of a typed collection has the names of the Go fields, which a type with other json tags must not read as zero.
func TestImportOfTypedExportAsJSONValues(t *testing.T) {
	type tagged struct {
		Carrier string
		Delay   int `json:"dep_delay"`
	}
	type flight struct {
		Carrier string
		Delay   int
		Gate    gate
	}
	synctest.Test(t, func(t *testing.T) {
		s, want := newSite(t, false), flight{"UA", 40, gate{"B7"}}
		net, ctx := s.host().net, t.Context()
		source, err := collections.NewMap[string, flight](net, "source")
		s.check(nil, err)
		s.check(source.Put(ctx, "k", want))
		var export strings.Builder
		s.check(nil, source.Export(ctx, &export))
		load := func(name, input string) error {
			s.in = strings.NewReader(input)
			return s.prepare(ctx, io.Discard, "map import NETWORK "+name)()
		}

		s.check(collections.NewMap[collections.JSON, collections.JSON](net, "copy", collections.Voter()))
		s.check(nil, load("copy", export.String()))
		withTags, err := collections.NewMapClient[string, tagged](net, "copy")
		s.check(nil, err)
		if got, _, err := withTags.Get(ctx, "k"); !errors.Is(err, collections.ErrTypeMismatch) || !strings.Contains(err.Error(), `mosaik:"Delay"`) {
			t.Errorf("a type with json tags reads %v and %v, want an error with the tag to add", got, err)
		}
		same, err := collections.NewMapClient[string, flight](net, "copy")
		s.check(nil, err)
		if got, _, err := same.Get(ctx, "k"); got != want || err != nil {
			t.Errorf("the exported type reads %v and %v, want %v", got, err, want)
		}

		existing, err := collections.NewMap[string, tagged](net, "existing", collections.JSONValues())
		s.check(nil, err)
		s.check(existing.Put(ctx, "other", tagged{}))
		if err := load("existing", export.String()); err == nil || !strings.Contains(err.Error(), "first and last line") {
			t.Errorf("the import into a collection that follows json tags returns %v", err)
		}
		s.check(nil, load("existing", strings.Split(export.String(), "\n")[1]))

		// This is an export of v0.14, of a collection that follows json tags.
		s.check(existing.Import(ctx, strings.NewReader(
			`{"collection":"map","values":"binary/1 ?binary(stream.document)","more":["binary/1 binary(stream.document)"]}
			{"key":"k","value":{"dep_delay":40}}
			{"elements":1}`)))
	})
}
