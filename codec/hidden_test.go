package codec_test

import (
	"fmt"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
)

type hides[T any] struct {
	Name  string
	Größe T `json:"-"`
}

// The error offers to exclude a field only if no stored data can have it.
func TestRemediesForHiddenField(t *testing.T) {
	check := func(want string) func(*codec.Untyped, error) {
		return func(_ *codec.Untyped, err error) {
			t.Helper()
			if offered := regexp.MustCompile(`mosaik:"[^"]*"`).FindAllString(fmt.Sprint(err), -1); !slices.Equal(offered, []string{want}) {
				t.Errorf("got %v, want only the tag %s", err, want)
			}
		}
	}
	const keep, exclude = `mosaik:"Größe"`, `mosaik:"-"`
	check(keep)(codec.UntypedFor[hides[int]]())
	check(keep)(codec.UntypedFor[hides[hides[int]]]())
	check(exclude)(codec.UntypedFor[hides[func()]]())
	check(exclude)(codec.UntypedFor[hides[*sync.Mutex]]())
	check(exclude)(codec.UntypedFor[hides[hides[chan int]]]())

	kept, err := codec.UntypedFor[struct {
		Größe uint8 `json:"-" mosaik:"Größe"`
	}]()
	if err != nil || kept.String() != "{Größe u8}" {
		t.Errorf("with the tag: got %v, %v", kept, err)
	}
}
