package collections_test

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestExampleMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := []deposit{{position{1, 1}, 5}, {position{1, 2}, 7}, {position{2, 3}, 2}, {position{3, 1}, 1}}
		batches := [][]deposit{all[:2], all[:3], all[3:]}
		if err := machinetest.Check(newLedger, batches, nil); err != nil {
			t.Error(err)
		}
	})
}
