package member

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Two members may propose only a small push whose slot records every result.
func TestMayHandOff(t *testing.T) {
	slot, push := &replica.Identity{Mode: replica.BySlot}, []replica.Op{{Act: replica.Push}}
	large := []replica.Op{{Act: replica.Push, Value: replica.Text(strings.Repeat("x", maxHandoffBytes+1))}}
	if !mayHandOff(&replica.Command{Identity: slot, Do: push}) {
		t.Error("a push in a slot is not handed off")
	}
	for name, cmd := range map[string]replica.Command{
		"no identity":     {Do: push},
		"idempotency key": {Identity: &replica.Identity{Mode: replica.ByKey}, Do: push},
		"source":          {Identity: &replica.Identity{Mode: replica.BySource}, Do: push},
		"tentative":       {Identity: &replica.Identity{Mode: replica.BySlot, Tentative: true}, Do: push},
		"two pushes":      {Identity: slot, Do: append(push, push...)},
		"large":           {Identity: slot, Do: large},
	} {
		if mayHandOff(&cmd) {
			t.Errorf("%s: the command is handed off", name)
		}
	}
}
