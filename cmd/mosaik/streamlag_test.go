package main

import (
	"testing"

	"github.com/mosaik-go/mosaik/streams"
)

func TestLagFlagNamesEachPolicy(t *testing.T) {
	t.Parallel()
	for want := range streams.KeepLatest + 1 {
		if got, ok := lagPolicies[want.String()]; !ok || got != want {
			t.Errorf("--lag %v does not select that policy", want)
		}
	}
}
