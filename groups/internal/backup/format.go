// Package backup implements the file format of group backups. A backup holds the state of the state machine at one
// index, and the metadata needed to check whether a state machine can read it.
//
// The file consists of a magic string followed by frames:
//
//	kind (1 byte), content length (4 bytes, big endian), content, checksum (16 bytes)
//
// The checksum is a prefix of the BLAKE3 hash of all preceding bytes of the file, so a modified, moved, repeated or
// missing frame is detected at its position. The first frame is the header, in JSON. It is followed by the parts of the
// state, the chunks of the state, the calls that were committed after the state, if any, and an end frame. No data may
// follow the end frame.
//
// Each part is a frame with its key, size and hash, followed by frames with its content. A backup with parts has
// format 2, which releases without parts reject. All other backups have format 1.
//
// An increment has its own magic string, and may name a part without its content, which another file then holds. Only
// [Check], [IndexParts] and [Assemble] read increments.
package backup

import (
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
)

const (
	magic           = "mosaik backup 1\n"
	partsMagic      = "mosaik backup 2\n"
	incrementMagic  = "mosaik delta v1\n"
	checksumSize    = 16
	frameHeaderSize = 1 + 4
)

// Frame kinds.
const (
	kindHeader byte = iota + 1
	kindState
	kindCommands
	kindEnd
	kindPart
	kindPartData
	kindPartRef // a part without its content
)

// frameOrder gives the order in which the kinds of frames must appear.
var frameOrder = map[byte]int{kindHeader: 1, kindPart: 2, kindPartData: 2, kindPartRef: 2, kindState: 3, kindCommands: 4, kindEnd: 5}

// Size limits of a frame's content, in bytes.
const (
	chunkSize      = 256 << 10         // size of the state chunks that the writer produces
	maxContentSize = 2 * sizelimit.Max // largest content that the reader accepts; a call with its type must fit
)

// Limits on the values in a backup.
const (
	maxIndex        = 1 << 62 // leaves room for new commands after a restore
	maxCommandsSize = 4 << 10 // size of Header.Commands in bytes

	// maxTime is the latest time of a call in milliseconds since the Unix epoch. It is the latest time of a group.
	maxTime = uint64(clock.MaxTime / clock.Time(time.Millisecond))
)

// ErrFormat is returned for data that is not a complete, valid backup.
var ErrFormat = errors.New("the backup cannot be used")

// Header describes the contents of a backup.
type Header struct {
	ID        id.ID     `json:"id"` // identifies the state; backups with equal IDs have equal states
	Network   id.ID     `json:"network,omitzero"`
	Group     id.ID     `json:"group"`
	Name      string    `json:"name,omitzero"`      // the application's name for the group
	Signature id.ID     `json:"signature,omitzero"` // signature of the state machine; zero if unknown
	History   string    `json:"history"`            // short ID of the history
	Index     uint64    `json:"index"`              // index of the last command that the state includes
	State     bool      `json:"state"`              // if false, the state is the initial state and is omitted
	Commands  string    `json:"commands"`           // human-readable codec and type of the commands
	Schema    []byte    `json:"schema"`             // machine-readable form of Commands
	Taken     time.Time `json:"taken"`              // wall-clock time of the backup
	Time      time.Time `json:"time,omitzero"`      // group time as of Index; zero if unknown
	Timed     bool      `json:"timed,omitzero"`     // each call has a time

	Parts     int           `json:"parts,omitzero"`     // number of parts of the state
	Missing   []MissingPart `json:"missing,omitzero"`   // parts that were damaged, and are stored as empty parts
	Increment bool          `json:"increment,omitzero"` // the file lacks the content of some parts

	// Manifest is the ID of the manifest that was written with the file. It is zero for a backup of a single group, and if the
	// manifest has no checksum.
	Manifest id.ID `json:"manifest,omitzero"`

	// KeepExpired becomes rollback.Backup.KeepExpired. Only the copy that a restore writes into a store has it.
	KeepExpired bool `json:"keep_expired,omitzero"`

	// From lists the ancestors of History, nearest first, or is nil if they are unknown. Only a backup with calls needs
	// them.
	From []Ancestor `json:"from,omitzero"`
}

// magic returns the magic string of a file with this header.
func (h *Header) magic() string {
	switch {
	case h.Increment:
		return incrementMagic
	case h.Parts > 0:
		return partsMagic
	}
	return magic
}

// Ancestor is a history from which another history descends.
type Ancestor struct {
	History  string `json:"history"` // short ID of the history
	Commands uint64 `json:"commands"`
	How      uint8  `json:"how"`
	Lossy    bool   `json:"lossy,omitzero"`
}

// Call is a batch of commands that was committed atomically after the state. A Call without commands carries the list
// of types for decoding the payloads of the following calls.
type Call struct {
	First   uint64 // index of the first command
	Term    uint64
	Count   int
	Time    time.Time // group time with millisecond resolution; zero if unknown
	Payload []byte
}
