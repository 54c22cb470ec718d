package revocation

import (
	"regexp"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
)

var (
	// issuedID matches the ids that package jwt generates.
	issuedID = regexp.MustCompile(`^[_-]*[A-Z2-7]{26}[_-]*$`)
	uuid     = regexp.MustCompile(`[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)
	// compoundID matches an entry whose punctuation can belong to the id, such as a provider's prefix or Base64.
	compoundID = regexp.MustCompile(`^(\{[\w-]+\}|/?[\w+-][\w.:+/|-]*[\w+/-]=*)$`)
	// wholeToken matches a JSON Web Token or its start.
	wholeToken = regexp.MustCompile(`\beyJ[\w.-]{16,}`)
	// inspectedID matches the line of "mosaik token inspect" that has the id, which may be any string.
	inspectedID = regexp.MustCompile(`^\s*id {10}(\S+)\s*$`)
)

// LooksLikeID reports whether a word has the form of a generated token id.
func LooksLikeID(word string) bool {
	hostName := strings.Contains(word, "-") && word == strings.ToLower(word) // such as the name of a pod
	return len(word) >= 16 && (issuedID.MatchString(word) || uuid.MatchString(word) || !hostName && tokentext.LooksRandom(word))
}

// findIgnored adds the ids in text that are missing from l.IDs to l.Ignored and l.IgnoredTokens.
func (l *List) findIgnored(text string) {
	parts := l.partsOfIDs()
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line, _, _ = strings.Cut(line, "#")
		if m := inspectedID.FindStringSubmatch(line); m != nil && !l.IDs[m[1]] {
			l.IgnoredTokens = append(l.IgnoredTokens, m[1])
			continue
		}
		if strings.Contains(line, "eyJ") { // much faster than the pattern
			line = wholeToken.ReplaceAllStringFunc(line, func(token string) string {
				if jti := tokenID(token); jti == "" || !l.IDs[jti] {
					l.IgnoredTokens = append(l.IgnoredTokens, token)
				}
				return ""
			})
		}
		for word := range strings.FieldsFuncSeq(line, func(r rune) bool { return !alphanumeric(r) }) {
			if node, err := id.ParsePeerID(word); err == nil && !l.IDs[node.String()] {
				l.Ignored = append(l.Ignored, node.String())
			}
		}
		for word := range strings.FieldsFuncSeq(line, endsID) {
			node, isNode := NodeID(word)
			if l.IDs[word] || parts[word] || isNode && l.IDs[node] {
				continue
			}
			if LooksLikeID(word) || isNode && strings.ContainsAny(node, "abcdef") { // Ten digits are usually a Unix time.
				l.IgnoredTokens = append(l.IgnoredTokens, word)
			}
		}
	}
}

// partsOfIDs returns the words inside the compound ids and the node addresses of the list.
func (l *List) partsOfIDs() map[string]bool {
	parts := make(map[string]bool)
	for entry := range l.IDs {
		if !strings.ContainsFunc(entry, endsID) {
			continue
		}
		if _, isNode := NodeID(entry); isNode || compoundID.MatchString(entry) {
			for word := range strings.FieldsFuncSeq(entry, endsID) {
				parts[word] = !issuedID.MatchString(word)
			}
		}
	}
	return parts
}

func endsID(r rune) bool { return r > 'z' || !alphanumeric(r) && r != '-' && r != '_' }
