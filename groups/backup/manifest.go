package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/blake3"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// ErrDamaged indicates that a backup is corrupt, truncated or incomplete, or that the input is not a backup. It is the
// same error as groups.ErrBadBackup.
var ErrDamaged = format.ErrFormat

// ManifestName is the name of the file that holds the [Manifest] in JSON. It is written last.
const ManifestName = "manifest.json"

const (
	contentsName = "contents.json"        // first file of an archive: the manifest without sizes and checksums
	pendingName  = ManifestName + ".part" // exists while a directory is being written
	groupSuffix  = ".backup"

	manifestFormat  = 1
	maxManifestSize = 64 << 20 // bytes
	maxTextSize     = 1000     // bytes of a reason or a note
)

// Manifest describes a backup.
type Manifest struct {
	Format      int       `json:"format"` // version of the manifest; zero for files that have no manifest
	ID          id.ID     `json:"id"`     // random; identifies the backup
	Network     id.ID     `json:"network"`
	NetworkName string    `json:"network_name,omitzero"`
	Time        time.Time `json:"time"` // the point in time, by the clock of the host that made the backup

	// Consistent reports whether all Groups were saved at one point in time. Otherwise Reasons explains why not, and
	// each group holds every write that was acknowledged before the backup started.
	Consistent bool     `json:"consistent"`
	Reasons    []string `json:"reasons,omitzero"`

	Groups []Group `json:"groups"`

	// Earlier holds the groups that an earlier backup in the same directory had and that this backup lacks, such as a
	// deleted collection or a service that was not running; see [Incremental]. They do not belong to the point in time.
	Earlier []Group `json:"earlier,omitzero"`

	Omitted []Omitted `json:"omitted,omitzero"` // known groups that were not saved
	Notes   []string  `json:"notes,omitzero"`   // such as nodes that did not respond
}

// Group describes one group in a backup.
type Group struct {
	ID      id.ID     `json:"id"`
	Name    string    `json:"name"` // such as "log orders"
	History string    `json:"history"`
	Index   uint64    `json:"index"`    // index of the last command
	StateID id.ID     `json:"state_id"` // random; also stored in File
	Time    time.Time `json:"time"`     // time at which the state was saved
	Earlier bool      `json:"-"`        // the group is in [Manifest.Earlier]

	File  File   `json:"file"`
	Bases []File `json:"bases,omitzero"` // files of earlier backups that hold parts which File only names

	Missing []MissingPart `json:"missing,omitzero"` // see [SkipDamaged]
}

// File describes one file of a backup.
type File struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`   // in bytes
	BLAKE3 id.ID  `json:"blake3"` // hash of the whole file; zero if there is no manifest
}

// MissingPart is a part of a group's state of which no intact copy existed.
type MissingPart struct {
	Key     uint64 `json:"key"`
	Size    int64  `json:"size"`    // in bytes
	Content string `json:"content"` // such as "the items at offsets 410 to 819"
}

// Omitted is a group that a backup lacks.
type Omitted struct {
	ID     id.ID  `json:"id"`
	Name   string `json:"name,omitzero"`
	Reason string `json:"reason"`

	// Failed reports that saving the group failed. Otherwise it was excluded, was not open, or had no local member.
	Failed bool `json:"failed,omitzero"`
}

// Label returns the name and the short id of the group.
func (g *Group) Label() string { return names.Label(g.Name, g.ID.Short()) }

// Label returns the name and the short id of the group.
func (o *Omitted) Label() string { return names.Label(o.Name, o.ID.Short()) }

// Warnings returns one line for each way in which the backup differs from a consistent copy of the whole network.
func (m *Manifest) Warnings() []string {
	lines := slices.Clone(m.Notes)
	for _, o := range m.Omitted {
		lines = append(lines, fmt.Sprintf("%s is not in the backup: %s", o.Label(), o.Reason))
	}
	for _, g := range m.Earlier {
		lines = append(lines, fmt.Sprintf("%s was deleted, excluded or not running at the last backup; the directory has its state of %s, "+
			"which is restored only if --only names the group", g.Label(), humanize.Timestamp(g.Time)))
	}
	for _, g := range slices.Concat(m.Groups, m.Earlier) {
		for _, p := range g.Missing {
			lines = append(lines, fmt.Sprintf("%s lacks %s, because no intact copy existed", g.Label(), p.Content))
		}
	}
	if !m.Consistent {
		lines = append(lines, "the backup is not consistent across groups: "+strings.Join(m.Reasons, "; "))
	}
	return lines
}

// all returns the groups followed by the earlier groups.
func (m *Manifest) all() (all []*Group) {
	for _, list := range [][]Group{m.Groups, m.Earlier} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	return all
}

// files returns all files that the group needs.
func (g *Group) files() []File { return append([]File{g.File}, g.Bases...) }

// describe sets the fields that the header of the group's file has.
func (g *Group) describe(h *format.Header) {
	g.ID, g.Name, g.History, g.Index, g.StateID, g.Time = h.Group, names.Clean(h.Name), h.History, h.Index, h.ID, h.Taken
	g.Missing = nil
	for _, p := range h.Missing {
		g.Missing = append(g.Missing, MissingPart{Key: p.Key, Size: p.Size, Content: p.Describe(h.Name)})
	}
}

// manifestFile is the stored form of a manifest. A stored manifest may lack the checksum.
type manifestFile struct {
	Checksum string `json:"checksum"`
	*Manifest
}

// manifestChecksum returns the BLAKE3 hash of a manifest file without the value of its checksum and without indentation. It hashes
// the text, so that it also covers the fields of later releases. data must be valid JSON.
func manifestChecksum(data []byte, stored string) string {
	var text bytes.Buffer
	_ = json.Compact(&text, data)
	return id.ID(blake3.Sum256(bytes.Replace(text.Bytes(), []byte(stored), nil, 1))).String()
}

func (m *Manifest) encode() ([]byte, error) {
	data, err := json.Marshal(manifestFile{Manifest: m})
	if err != nil {
		return nil, err
	}
	data, err = json.MarshalIndent(manifestFile{manifestChecksum(data, ""), m}, "", "  ")
	return append(data, '\n'), err
}

// decodeManifest reads and validates a manifest. It removes control characters from the texts, which are printed.
func decodeManifest(r io.Reader) (*Manifest, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxManifestSize))
	if err != nil {
		return nil, err
	}
	m := new(Manifest)
	file := manifestFile{Manifest: m}
	err = json.Unmarshal(data, &file)
	switch {
	case m.Format > manifestFormat:
		return nil, fmt.Errorf("%w: the manifest has format %d, which needs a newer release", ErrDamaged, m.Format)
	case err != nil:
		return nil, fmt.Errorf("%w: invalid manifest: %w", ErrDamaged, err)
	case file.Checksum != "" && file.Checksum != manifestChecksum(data, file.Checksum):
		return nil, fmt.Errorf("%w: the manifest does not match its checksum; use another copy of it, or remove its field \"checksum\" if it was only reformatted", ErrDamaged)
	case m.Format < 1 || len(m.Groups) == 0:
		return nil, fmt.Errorf("%w: the manifest lists no groups", ErrDamaged)
	}
	texts := []*string{&m.NetworkName}
	for i, g := range m.all() {
		g.Earlier = i >= len(m.Groups)
		for _, f := range g.files() {
			if !filepath.IsLocal(f.Name) || filepath.Base(f.Name) != f.Name || names.Line(f.Name, maxTextSize) != f.Name {
				return nil, fmt.Errorf("%w: the manifest has the invalid file name %q", ErrDamaged, f.Name)
			}
		}
		texts = append(texts, &g.Name, &g.History)
		for i := range g.Missing {
			texts = append(texts, &g.Missing[i].Content)
		}
	}
	for i := range m.Omitted {
		texts = append(texts, &m.Omitted[i].Name, &m.Omitted[i].Reason)
	}
	for _, list := range [][]string{m.Reasons, m.Notes} {
		for i := range list {
			texts = append(texts, &list[i])
		}
	}
	for _, text := range texts {
		*text = names.Line(*text, maxTextSize)
	}
	return m, nil
}
