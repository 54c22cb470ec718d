package pebble_test

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestExampleMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := machinetest.Check(NewStock, []int{3, -1}, []struct{}{{}}); err != nil {
			t.Error(err)
		}
	})
}
