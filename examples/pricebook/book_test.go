package main

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestBook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quotes := []quote{{"BTC", 100}, {"OIL", -5}, {"BTC", 101}}
		if err := machinetest.Check(newBook, quotes, []string{"BTC", "OIL", "TEA"}); err != nil {
			t.Fatal(err)
		}
	})
}
