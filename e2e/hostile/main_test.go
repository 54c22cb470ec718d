package hostile

import (
	"fmt"
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) {
	if os.Getenv(peersEnv) != "" {
		if err := peersMain(); err != nil {
			fmt.Fprintln(os.Stderr, "hostile peers:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(leak.Check(m.Run()))
}
