package monitor

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(isolate.Run(m))) }
