package diagnose

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/status"
)

func TestCommand(t *testing.T) {
	t.Parallel()
	for got, want := range map[string]string{
		Command("log forget %s %s --cursor %s", "shop", "new orders", "-c"):      `"mosaik log forget shop 'new orders' --cursor -c"`,
		Command("log forget %s %s --cursor %s", "shop", "-orders", "%s"):         `"mosaik log forget shop --cursor '%s' -- -orders"`,
		Target{Network: "GROUP", Group: "0123"}.Command("recover NETWORK GROUP"): `"mosaik recover GROUP 0123"`,
		Target{Group: "0123"}.Command("store delete DIR GROUP --yes"):            `"mosaik store delete DIR 0123 --yes"`,
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// A worker group also loses items if it drops dead letters. It must not process the whole log again.
func TestSeekRepeatsNoItems(t *testing.T) {
	t.Parallel()
	log := status.Collection{Kind: "log", Name: "orders", Log: &status.LogSummary{Oldest: 10}}
	for consumer, want := range map[status.LogConsumer]string{
		{Kind: "cursor", Name: "slow", Offset: 3}:      `"mosaik log seek shop orders oldest --cursor slow"`,
		{Kind: "workers", Name: "billing", Offset: 17}: `"mosaik log seek shop orders 17 --workers billing"`,
	} {
		if got := For(status.CodeLogItemsLost).About(log, &consumer).Text("shop"); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant it to contain %s", got, want)
		}
	}
}
