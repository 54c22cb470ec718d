package command

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestLongScripts(t *testing.T) {
	tier.Need(t, tier.Long, "they restart many processes")
	t.Parallel()
	testscript.Run(t, testscript.Params{Dir: "testdata/long"})
}
