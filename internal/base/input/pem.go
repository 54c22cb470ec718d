package input

import (
	"encoding/pem"
	"errors"
	"strings"
)

// ErrNoPEM is the error of [PEM] for text without a block.
var ErrNoPEM = errors.New(`it is not a PEM file: no line starts with "-----BEGIN"`)

// pemBreaks restores the line breaks that environment variables escape, and that concatenated files lack.
var pemBreaks = strings.NewReplacer(`\n`, "\n", "----------BEGIN", "-----\n-----BEGIN")

// PEM returns the blocks of a file, of which there is at least one. Lines may be indented, as in YAML, and lines that start
// with # are comments. An incomplete block is an error, because [pem.Decode] would skip it silently.
func PEM(data []byte) (blocks []*pem.Block, err error) {
	if data, err = Decode(data); err != nil {
		return nil, err
	}
	var text []byte
	for line := range strings.Lines(pemBreaks.Replace(Setting(string(data)))) {
		line = Text(line)
		if !strings.HasPrefix(line, "#") {
			text = append(text, line+"\n"...)
		}
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	switch begun := strings.Count(string(text), "-----BEGIN"); {
	case begun == 0:
		return nil, ErrNoPEM
	case begun > len(blocks):
		return nil, errors.New("a PEM block is malformed or incomplete")
	}
	return blocks, nil
}
