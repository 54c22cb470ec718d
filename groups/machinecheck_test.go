package groups_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/machinetest"
)

func TestExampleMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names, times := []string{"Ada", "Grace", "Edsger"}, []time.Time{time.Now(), time.Now().Add(2 * time.Minute)}
		if err := machinetest.Check(NewDesk, names, times, machinetest.WithInterval(40*time.Second)); err != nil {
			t.Error(err)
		}
		if err := machinetest.Check(NewGuests, names, []struct{}{{}}); err != nil {
			t.Error(err)
		}
		if err := machinetest.Check(NewStock, []Move{{"tea", 3}, {"rice", 1}, {"tea", -5}, {"tea", -2}}, []string{"tea", "rice"}); err != nil {
			t.Error(err)
		}
	})
}
