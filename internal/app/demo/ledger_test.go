package demo

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestLedger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := machinetest.Check(newLedger, []add{{"a", 1}, {"b", 2}, {"a", 3}}, []string{"a", "b", "c"}); err != nil {
			t.Error(err)
		}
	})
}
