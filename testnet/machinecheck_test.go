package testnet_test

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestExampleMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := machinetest.Check(NewCounter, []int{3, -1}, []struct{}{{}}); err != nil {
			t.Error(err)
		}
		transfers := []Transfer{{"", "ann", 100}, {"ann", "bob", 60}, {"ann", "eve", 60}}
		if err := machinetest.Check(newLedger, transfers, []string{"", "ann", "bob", "eve"}); err != nil {
			t.Error(err)
		}
	})
}
