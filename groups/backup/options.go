package backup

import (
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/capture"
)

// Option configures [Write] and [WriteDir].
type Option func(*options)

type options struct {
	incremental, skipDamaged, fromHost bool
	excluded                           []string
}

// Incremental makes [WriteDir] replace the backup in the directory, and write only the parts that the directory lacks.
// Most data of a log is in parts; other states are written in full. The earlier backup stays intact until the new one
// is complete. Groups that no longer exist stay in the directory; see [Manifest.Earlier]. The backup fails if
// a group has another history than in the directory, because the earlier backup may then be the only copy of its data.
//
// The files of an incremental backup can be used only together. Each backup verifies the files in the directory, and
// replaces a damaged file with data from the node. If the damaged file belongs to a group that the backup lacks, [WriteDir]
// saves the other groups, and returns their manifest together with an error.
func Incremental() Option { return func(o *options) { o.incremental = true } }

// SkipDamaged saves a group even if no member has an intact copy of some of its parts, and lists those parts in
// [Group.Missing]. After a restore they are empty, so reading their items fails. With this option, each part is read
// twice, and the backup waits up to 20 s for the repair of each damaged part.
func SkipDamaged() Option { return func(o *options) { o.skipDamaged = true } }

// Exclude omits groups, such as a group that is offline or whose state machine is not a Snapshotter. Each name is the
// name of a group ("map prices"), the name of a collection ("prices"), or the id of a group in its full or short form.
func Exclude(names ...string) Option {
	return func(o *options) { o.excluded = append(o.excluded, names...) }
}

// FromHost also saves the groups of this user's other nodes on this host, as "mosaik backup" does.
func FromHost() Option { return func(o *options) { o.fromHost = true } }

func applyOptions(opts []Option) (o options) {
	for _, apply := range opts {
		apply(&o)
	}
	return o
}

func (o *options) excludes(g capture.Group) bool {
	return slices.ContainsFunc(o.excluded, func(name string) bool { return hasName(g, name) })
}

func hasName(g capture.Group, name string) bool {
	_, collection, _ := strings.Cut(g.Name, " ")
	return name != "" && slices.Contains([]string{g.Name, collection, g.ID.String(), g.ID.Short()}, name)
}
