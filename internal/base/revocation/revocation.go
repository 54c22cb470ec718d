// Package revocation reads and extends files that list revoked tokens and nodes. Validators read these files, and the
// mosaik command appends to them.
package revocation

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
)

// maxBytes is the size of the largest file that validators read.
const maxBytes = 1 << 20

// List is the content of a file.
type List struct {
	// IDs contains the first word of each line, and the id of each whole token. Node ids are also included in the form that
	// [NodeID] returns.
	IDs map[string]bool
	// BadLine reports the first line that does not start with an id, or is nil. It omits the text, which may be a secret.
	BadLine error

	ignored *ignored // nil in the zero value
}

// Revokes reports whether the list revokes an id. If the file only mentions the id, [List.Problems] reports that line from then
// on. It is safe for concurrent use.
func (l List) Revokes(id string) bool {
	if !l.IDs[id] && l.ignored != nil {
		l.ignored.notice(id)
	}
	return l.IDs[id]
}

// Problems describes the bad line, and the lines with ids or tokens that are not revoked. It omits their text.
func (l List) Problems() (problems []string) {
	if l.BadLine != nil {
		problems = append(problems, l.BadLine.Error())
	}
	if l.ignored != nil {
		problems = append(problems, l.ignored.problems()...)
	}
	return problems
}

// plainWord matches printable ASCII without quotes that does not start like HTML or a JSON array. Any other word is the sign of
// a wrong format or of mixed encodings, which hide the id.
var plainWord = regexp.MustCompile(`^[^<\["'[:^graph:]][^"'[:^graph:]]*$`)

// errorPage matches the start of what a failed download leaves in a file.
var errorPage = regexp.MustCompile(`(?i)^<(!doctype|html|\?xml)`)

// isDocument reports whether the whole text is HTML, XML or JSON. Some of its lines may look like ids.
func isDocument(text string) bool {
	return errorPage.MatchString(text) || strings.IndexAny(text, "{[") == 0 && json.Valid([]byte(text))
}

// Parse decodes a file. A bad line does not affect the other lines. Parse fails only if the file is not a list, which must
// not count as an empty one: it is a document, or all its lines are bad.
func Parse(text []byte) (List, error) {
	text = input.StripBOM(text) // A line in another encoding must not disable the other lines.
	if isDocument(input.Text(string(text))) {
		return List{}, errors.New("this is HTML or JSON, want one id per line")
	}
	list, hasGoodLine := List{IDs: make(map[string]bool)}, false
	for number, line := range tokentext.Lines(text) {
		line = withoutComment(line)
		ids, _ := cutTokens(line)
		for _, jti := range ids {
			list.IDs[jti], hasGoodLine = true, true
		}
		switch word := firstWord(line); {
		case word == "":
		case list.add(word):
			hasGoodLine = true
		case list.BadLine == nil:
			list.BadLine = fmt.Errorf("line %d does not start with an id or a token; write one per line, as plain text in one encoding, "+
				"and start a comment with #", number)
		}
	}
	if list.BadLine != nil && !hasGoodLine {
		return List{}, list.BadLine
	}
	list.ignored = findIgnored(text, list.IDs)
	return list, nil
}

func withoutComment(line string) string {
	line, _, _ = strings.Cut(input.Text(line), "#")
	return line
}

// firstWord returns the first word of a line, or "". Punctuation alone, such as a list bullet, is not a word.
func firstWord(line string) string {
	for word := range strings.FieldsSeq(line) {
		if strings.ContainsFunc(word, alphanumeric) {
			return word
		}
	}
	return ""
}

// add lists a word that has a letter or a digit, and reports whether it has the form of an id or a token.
func (l List) add(word string) bool {
	entry := input.Setting(strings.FieldsFunc(word, isSeparator)[0])
	l.IDs[entry] = true
	l.IDs[input.Setting(word)] = true // in case the id contains a comma
	node, isNode := NodeID(entry)
	if isNode {
		l.IDs[node] = true
	}
	return isNode || plainWord.MatchString(entry)
}

// Parser parses the successive versions of one file. The zero value is ready to use.
type Parser struct{ previous List }

// Parse is like the function [Parse], but a version with a bad line removes no ids. It may be the error page of a failed
// download, or the bad line may be a damaged entry.
func (p *Parser) Parse(text []byte) (List, error) {
	list, err := Parse(text)
	if err != nil {
		return List{}, err
	}
	if list.BadLine != nil {
		list = Merge(p.previous, list)
	}
	p.previous = list
	return list, nil
}

// Merge returns a copy of next that also has the ids of previous.
func Merge(previous, next List) List {
	next.IDs = maps.Clone(next.IDs)
	maps.Copy(next.IDs, previous.IDs)
	return next
}

// dotted matches the words that may be or contain a JSON Web Token.
var dotted = regexp.MustCompile(`[\w-]+\.[\w.-]+`)

// cutTokens returns the ids (jti) of the JSON Web Tokens in a line, and the line without the tokens that have an id.
func cutTokens(line string) (ids []string, rest string) {
	rest = dotted.ReplaceAllStringFunc(line, func(word string) string {
		before := len(ids)
		for _, part := range strings.Split(word, ".")[1:] { // The word may start with the number of a list item.
			if jti := payloadID(part); jti != "" {
				ids = append(ids, jti)
			}
		}
		if len(ids) > before {
			return " "
		}
		return word
	})
	return ids, rest
}

// payloadID returns the claim jti if part is the payload of a JSON Web Token, and otherwise "".
func payloadID(part string) string {
	var claims struct{ JTI string }
	payload, err := base64.RawURLEncoding.DecodeString(part)
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return ""
	}
	return input.Text(claims.JTI)
}

// isSeparator reports whether r ends a word.
func isSeparator(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }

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

// Add appends a result of [NodeID] to an existing file, using the file's line endings. It fails for UTF-16, and returns false if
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
	if bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")) {
		return false, fmt.Errorf("%s is UTF-16, so nothing was added: save it as UTF-8, or add the line %s with an editor", path, node)
	}
	line := lineToAppend(string(text), node)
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

// lineToAppend returns line with the line breaks that it needs at the end of text.
func lineToAppend(text, line string) string {
	newline := "\n"
	if strings.Contains(text, "\r\n") {
		newline = "\r\n"
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		line = newline + line
	}
	return line + newline
}
