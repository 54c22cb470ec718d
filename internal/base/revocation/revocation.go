// Package revocation reads and extends files that list revoked tokens and nodes. Validators read these files, and the
// mosaik command appends to them.
package revocation

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// maxBytes is the size of the largest file that validators read.
const maxBytes = 1 << 20

// List is the content of a file.
type List struct {
	// IDs contains the first word of each line. Node ids are also included in the form that [NodeID] returns, and
	// whole tokens by their id.
	IDs map[string]bool
	// Ignored lists the full node ids that are not revoked because they are not the first word of their line, for
	// example in the second column of a table. Ids in comments are not listed.
	Ignored []string
	// IgnoredTokens lists the other words outside comments that look like an id or a token and revoke nothing. They may
	// be secrets.
	IgnoredTokens []string
}

// colorCode matches the terminal color codes that grep and similar tools write.
var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*[mK]")

// errorPage matches the start of what a failed download leaves in a file.
var errorPage = regexp.MustCompile(`(?i)^<(!doctype|html|\?xml)`)

// Parse decodes a file.
func Parse(text []byte) (List, error) {
	all := colorCode.ReplaceAllString(strings.TrimSuffix(input.Text(string(text)), "\x1a"), "")
	object, ok := strings.CutPrefix(all, "{")
	ok = ok && !strings.ContainsFunc(object[:min(len(object), 1)], alphanumeric) // a GUID can be in braces
	if ok || strings.HasPrefix(all, "[") {
		return List{}, errors.New("this is JSON, want one id on a line")
	}
	if errorPage.MatchString(all) {
		return List{}, errors.New("this is HTML or XML, want one id on a line")
	}
	list := List{IDs: make(map[string]bool)}
	for line := range strings.Lines(all) {
		line, _, _ = strings.Cut(line, "#")
		for word := range strings.FieldsSeq(line) {
			if !strings.ContainsFunc(word, alphanumeric) {
				continue // a list bullet
			}
			list.IDs[input.Setting(word)] = true // in case the id contains a comma
			first := strings.FieldsFunc(word, func(r rune) bool { return r == ',' || r == ';' })[0]
			list.IDs[input.Setting(first)] = true
			if node, ok := NodeID(first); ok {
				list.IDs[node] = true
			}
			if jti := tokenID(first); jti != "" {
				list.IDs[jti] = true
			}
			break
		}
	}
	list.findIgnored(all)
	if raw := string(text); strings.Contains(raw, "\x00") { // Only a part of the file may be UTF-16.
		list.findIgnored(colorCode.ReplaceAllString(strings.ReplaceAll(raw, "\x00", ""), ""))
	}
	return list, nil
}

// Merge returns a copy of next that also has the ids of previous.
func Merge(previous, next List) List {
	next.IDs = maps.Clone(next.IDs)
	maps.Copy(next.IDs, previous.IDs)
	return next
}

// tokenID returns the claim jti if word is a JSON Web Token, and otherwise "".
func tokenID(word string) string {
	if strings.Count(word, ".") != 2 {
		return ""
	}
	var claims struct{ JTI string }
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(word, ".")[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return ""
	}
	return input.Text(claims.JTI)
}

func alphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// NodeID returns the node id in a word, as [id.PeerID.String] or [id.PeerID.Short] writes it. It accepts upper case,
// punctuation around the id, and the addresses that follow it in an [id.PeerAddr].
func NodeID(word string) (string, bool) {
	word, _, _ = strings.Cut(word, "@")
	word = strings.ToLower(strings.TrimFunc(word, func(r rune) bool { return !alphanumeric(r) }))
	if _, err := hex.DecodeString(word); err != nil || len(word) != 2*id.Size && len(word) != len(id.PeerID{}.Short()) {
		return "", false
	}
	return word, true
}

// Add appends a result of [NodeID] to an existing file, using the file's encoding and line endings. It returns false if
// the file already lists the node. Concurrent calls do not lose each other's lines.
func Add(path, node string) (added bool, err error) {
	text, err := input.ReadFile(path, maxBytes)
	if err != nil {
		return false, err
	}
	list, err := Parse(text)
	if err != nil {
		return false, fmt.Errorf("%s: %w", path, err)
	}
	if list.IDs[node] {
		return false, nil
	}
	line := encodeLine(string(text), node)
	if len(text)+len(line) > maxBytes {
		return false, fmt.Errorf("%s would exceed %d bytes: remove the ids of expired tickets", path, maxBytes)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return false, err
	}
	_, err = file.WriteString(line)
	err = errors.Join(err, file.Sync(), file.Close())
	return err == nil, err
}

// encodeLine returns the bytes to append to text in order to add a line.
func encodeLine(text, line string) string {
	encode := func(s string) string { return s }
	for bom, order := range map[string]binary.AppendByteOrder{"\xff\xfe": binary.LittleEndian, "\xfe\xff": binary.BigEndian} {
		if strings.HasPrefix(text, bom) {
			encode = func(s string) string {
				var b []byte
				for _, unit := range utf16.Encode([]rune(s)) {
					b = order.AppendUint16(b, unit)
				}
				return string(b)
			}
		}
	}
	newline := "\n"
	if strings.Contains(text, encode("\r\n")) {
		newline = "\r\n"
	}
	if text != "" && !strings.HasSuffix(text, encode("\n")) {
		line = newline + line
	}
	return encode(line + newline)
}
