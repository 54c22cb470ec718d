package backup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	userinput "github.com/mosaik-go/mosaik/internal/base/input"
)

// maxListedGroups limits the groups that an error of Find names.
const maxListedGroups = 20

// Find returns the group that name identifies. It tries the name of a group, such as "log orders", then the name of a
// collection, such as "orders", and then a prefix of the id. It also searches [Manifest.Earlier].
func (m *Manifest) Find(name string) (*Group, error) {
	name = userinput.Text(name)
	for _, matches := range []func(*Group) bool{
		func(g *Group) bool { return g.Name == name || g.Label() == name },
		func(g *Group) bool {
			_, collection, _ := strings.Cut(g.Name, " ")
			return collection == name
		},
		func(g *Group) bool { return strings.HasPrefix(g.ID.String(), name) },
	} {
		switch found := slices.DeleteFunc(m.all(), func(g *Group) bool { return name == "" || !matches(g) }); len(found) {
		case 0:
		case 1:
			return found[0], nil
		default:
			return nil, fmt.Errorf("%q is ambiguous: it matches %s", name, labels(found))
		}
	}
	return nil, fmt.Errorf("the backup has no group %q; it has %s", name, labels(m.all()))
}

func labels(groups []*Group) string {
	var list []string
	for _, g := range groups[:min(len(groups), maxListedGroups)] {
		list = append(list, g.Label())
	}
	if more := len(groups) - len(list); more > 0 {
		list = append(list, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(list, ", ")
}

// SkipTo advances to the group that [Manifest.Find] returns for name. It fails if the files of that group cannot be opened.
func (r *Reader) SkipTo(name string) (*Group, error) {
	want, err := r.manifest.Find(name)
	if err != nil {
		return nil, err
	}
	for {
		switch g, err := r.Next(); {
		case errors.Is(err, io.EOF):
			return nil, fmt.Errorf("backup: the reader has passed %s", want.Label())
		case err == nil && g.ID == want.ID && r.openErr != nil:
			return nil, fmt.Errorf("backup: %s: %w", g.Label(), r.openErr)
		case err != nil || g.ID == want.ID:
			return g, err
		}
	}
}
