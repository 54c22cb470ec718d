package pebble_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A log of v0.14 has the fields with the tag json:"-". It opens with the only tag that the error offers.
func TestStoredGroupWithHiddenField(t *testing.T) {
	t.Parallel()
	type (
		stored    struct{ Name, Hash string } // has the description that v0.14 gives to unchanged
		unchanged struct {
			Name string
			Hash string `json:"-"`
		}
		advised struct {
			Name string
			Hash string `json:"-" mosaik:"Hash"`
		}
	)
	vtime.Run(t, func(t *testing.T) {
		s := newSchemaNode(t)
		checkRuns(s, nil, stored{"ann", "1"})
		_, err := joinRecorder[unchanged](s)
		if offered := regexp.MustCompile(`mosaik:"[^"]*"`).FindAllString(fmt.Sprint(err), -1); !slices.Equal(offered, []string{`mosaik:"Hash"`}) {
			t.Errorf("got %v, want only the tag that keeps the field", err)
		}
		checkRuns(s, []string{"{ann 1}"}, advised{"bob", "2"})
	})
}
