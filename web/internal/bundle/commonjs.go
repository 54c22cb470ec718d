package main

import (
	"fmt"
	"regexp"
)

// commonJSEdits replace the syntax that only an ES module may have.
var commonJSEdits = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(`\A//.*\n`), "$0\"use strict\";\n"},
	{regexp.MustCompile(`(?m)^export \{`), "module.exports = {"},
	{regexp.MustCompile(`import\.meta\.url`), `""`},
}

// commonJS describes the JavaScript client as a CommonJS module. Node.js can require an ES module, but Jest with its
// default settings cannot.
func commonJS() language {
	l := javascript
	l.output = "mosaik.cjs"
	l.convert = func(text string) (string, error) {
		for _, edit := range commonJSEdits {
			if !edit.pattern.MatchString(text) {
				return "", fmt.Errorf("%s: the sources have no match for %s", l.output, edit.pattern)
			}
			text = edit.pattern.ReplaceAllString(text, edit.replacement)
		}
		return text, nil
	}
	return l
}
