package guest

import (
	"errors"
	"io"

	"github.com/ulikunitz/xz"
)

// These limits guard against decompression bombs, by bounding the content of a package relative to its file size.
const (
	maxRatio      = 10      // content size to file size; real packages reach 4
	maxDictionary = 8       // xz dictionary size to file size
	minFileSize   = 4 << 10 // smaller files are treated as having this many bytes
	maxContent    = 1 << 30 // bytes
)

var errRatio = errors.New("the package's compression ratio is too high for a kernel or firmware")

// limitedContent reads the decompressed content of a package, and fails if it exceeds the limits.
type limitedContent struct {
	io.Reader
	remaining int64 // remaining bytes
}

func limitContent(content io.Reader, fileSize int64) *limitedContent {
	return &limitedContent{content, min(maxRatio*max(fileSize, minFileSize), maxContent)}
}

// Read implements io.Reader.
func (c *limitedContent) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.remaining -= int64(n)
	if c.remaining < 0 {
		return 0, errRatio
	}
	return n, err
}

// newXZReader decompresses a member of a package. It fails if the member needs a dictionary that is much larger than
// the package.
func newXZReader(member io.Reader, fileSize int64) (io.Reader, error) {
	return xz.ReaderConfig{DictCap: int(min(maxDictionary*max(fileSize, minFileSize), 1<<27))}.NewReader(member)
}
