package collections_test

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestExampleMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		batches := []deposits{{1, []int{5, 7}}, {1, []int{5, 7, 2}}, {4, []int{1}}}
		if err := machinetest.Check(newLedger, batches, nil); err != nil {
			t.Error(err)
		}
	})
}
