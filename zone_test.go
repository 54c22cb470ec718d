package mosaik_test

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
)

func TestZoneIsNormalized(t *testing.T) {
	for given, want := range map[string]string{" EU-West-1a\r\n": "eu-west-1a", "\ufeff\"Rack 1\"": "rack 1", " \r\n": ""} {
		t.Setenv(mosaik.ZoneEnv, given)
		if got := openUnregistered(t, "zones").Status().Zone; got != want {
			t.Errorf("%q: got the zone %q, want %q", given, got, want)
		}
	}
	t.Setenv(mosaik.ZoneEnv, "a\nb")
	if got := openUnregistered(t, "zones", mosaik.WithZone(" B\r\n")).Status().Zone; got != "b" {
		t.Errorf("got the zone %q, want the zone of the option", got)
	}
}

func TestInvalidZoneIsRejected(t *testing.T) {
	t.Setenv(mosaik.ZoneEnv, "a\nb")
	for want, option := range map[string]mosaik.Option{
		`MOSAIK_ZONE: the zone "a\nb" contains a line break`: mosaik.WithoutRegistry(),
		"WithZone: the zone is empty":                        mosaik.WithZone(" "),
		`"$ZONE" looks like`:                                 mosaik.WithZone("$ZONE"),
		`"--map=x" looks like`:                               mosaik.WithZone("--map=x"),
		"longer than 64 bytes":                               mosaik.WithZone(strings.Repeat("a", 65)),
	} {
		if _, err := mosaik.New(t.Context(), "zones", option); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
