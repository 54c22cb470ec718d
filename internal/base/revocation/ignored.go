package revocation

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
)

// ignored records the lines of a file that have an id or a token without revoking it. Generated ids are recognized by their
// form. Any other word may be an id or a part of a note, so it counts only once a validator has asked for it.
// It is safe for concurrent use.
type ignored struct {
	lines      map[int]string // the lines that notice searches, in lower case and without comments
	plainLines map[string]int // the number of each line that is only a generated id, by that id in lower case
	tokenLines []int          // lines with a token that is damaged or has no id

	mu      sync.Mutex // guards idLines
	idLines map[int]bool
}

var (
	// tokenStart matches the header of a JSON Web Token, also if a line break has cut it off.
	tokenStart = regexp.MustCompile(`eyJ[\w-]{8,}\.|eyJ[\w-]{40,}`)
	// idCandidate matches the parts of a word that may be generated ids. The shortest is a short node id.
	idCandidate = regexp.MustCompile(tokentext.UUID + `|[[:alnum:]]{10,}`)
	// ownID matches the token ids of package jwt, and full node ids.
	ownID = regexp.MustCompile(`^(?:[A-Z2-7]{26}|[[:xdigit:]]{64})$`)
	// wholeUUID matches the token ids of many identity providers.
	wholeUUID = regexp.MustCompile(`^` + tokentext.UUID + `$`)
)

// findIgnored examines a file that revokes the given ids.
func findIgnored(text []byte, revoked map[string]bool) *ignored {
	ig := &ignored{lines: make(map[int]string), plainLines: make(map[string]int), idLines: make(map[int]bool)}
	for number, line := range tokentext.Lines(text) {
		line = strings.TrimSpace(withoutComment(line))
		// Large files consist of such lines, which are too many to search for each validation.
		if ownID.MatchString(line) || wholeUUID.MatchString(line) {
			ig.plainLines[strings.ToLower(line)] = number
			continue
		}
		ig.lines[number] = strings.ToLower(line)
		_, rest := cutTokens(line)
		switch words := strings.FieldsFunc(rest, isSeparator); {
		case tokenStart.MatchString(rest):
			ig.tokenLines = append(ig.tokenLines, number)
		case slices.ContainsFunc(words, func(word string) bool { return hidesID(word, revoked) }):
			ig.idLines[number] = true
		}
	}
	return ig
}

// hidesID reports whether a word contains a generated id that is not revoked.
func hidesID(word string, revoked map[string]bool) bool {
	// The ids of identity providers have several parts, as in "trrtcc:UUID" and "{UUID}". No id has quotes or markup around it.
	isRevoked := revoked[strings.Trim(input.Setting(word), "`*()[]<>:.")]
	return slices.ContainsFunc(idCandidate.FindAllString(word, -1), func(part string) bool {
		node, isNode := NodeID(part)
		switch {
		case revoked[part], isNode && (revoked[node] || revoked[node[:len(id.PeerID{}.Short())]]):
			return false
		case ownID.MatchString(part):
			return true
		}
		return !isRevoked && (isNode || looksRandom(part))
	})
}

// minRandomLength is above the length of dates and of the parts of host names.
const minRandomLength = 16

func looksRandom(s string) bool {
	return len(s) >= minRandomLength && strings.ContainsFunc(s, unicode.IsDigit)
}

// minTruncatedLength is the length of the shortest start of an id that counts as a mention. A short node id is a valid entry.
var minTruncatedLength = len(id.PeerID{}.Short()) + 1

// notice records the lines that mention an id which is not revoked. A generated id also counts inside a word, because
// appending to a file without a final line break joins two entries, and without its end, as a narrow table shows it.
func (ig *ignored) notice(id string) {
	mentions := containsWord
	if len(id) >= minRandomLength && idCandidate.FindString(id) == id {
		mentions = strings.Contains
	}
	isGenerated := ownID.MatchString(id) || wholeUUID.MatchString(id)
	id = strings.ToLower(id)
	if number, ok := ig.plainLines[id]; ok { // The line has the id in another case.
		ig.record(number)
	}
	for number, line := range ig.lines {
		if mentions(line, id) || isGenerated && strings.Contains(line, id[:minTruncatedLength]) {
			ig.record(number)
		}
	}
}

func (ig *ignored) record(number int) {
	ig.mu.Lock()
	defer ig.mu.Unlock()
	ig.idLines[number] = true
}

// containsWord reports whether line contains word other than as a part of a longer name, as "worker" is of "worker-2".
func containsWord(line, word string) bool {
	inName := func(r rune) bool { return alphanumeric(r) || r == '-' || r == '_' }
	for start := 0; word != ""; start++ {
		i := strings.Index(line[start:], word)
		if i < 0 {
			break
		}
		start += i
		before, _ := utf8.DecodeLastRuneInString(line[:start])
		after, _ := utf8.DecodeRuneInString(line[start+len(word):])
		if !inName(before) && !inName(after) {
			return true
		}
	}
	return false
}

func (ig *ignored) problems() (problems []string) {
	ig.mu.Lock()
	idLines := slices.Sorted(maps.Keys(ig.idLines))
	ig.mu.Unlock()
	if len(idLines) > 0 {
		problems = append(problems, fmt.Sprintf("an id on %s is not revoked: write all of it alone on a line to revoke it, "+
			"or after a # to keep it valid", nameLines(idLines)))
	}
	if len(ig.tokenLines) > 0 {
		problems = append(problems, fmt.Sprintf("a token on %s is not revoked, because it is damaged or has no id (jti): "+
			"write the whole token on one line, or the id of its node", nameLines(ig.tokenLines)))
	}
	return problems
}

// maxNamedLines keeps the note in the status short.
const maxNamedLines = 10

// nameLines returns a phrase such as "line 2" or "lines 2, 5".
func nameLines(numbers []int) string {
	if len(numbers) == 1 {
		return fmt.Sprint("line ", numbers[0])
	}
	var named []string
	for _, number := range numbers[:min(len(numbers), maxNamedLines)] {
		named = append(named, strconv.Itoa(number))
	}
	phrase := "lines " + strings.Join(named, ", ")
	if more := len(numbers) - len(named); more > 0 {
		phrase += fmt.Sprintf(" and %d more", more)
	}
	return phrase
}
