package input

import (
	"fmt"
	"math"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"
)

var (
	// groupedDigits matches a size whose commas separate groups of digits, as in 1,500,000 or 15,00,000.
	groupedDigits = regexp.MustCompile(`^[1-9]\d*(,\d{3}|(,\d{2,4})+,\d{3,4})([^\d,][^,]*)?$`)
	// fractionalBytes matches a size such as 1.5, which lacks its unit, or 500.000, whose point may separate thousands.
	fractionalBytes = regexp.MustCompile(`^(\d{0,3}\.\d*[1-9]\d*|[1-9]\d{0,2}\.000)\s*[bB]?$`)
)

// Size parses a [Setting] such as 512MiB, 1.5GB or 1,500,000, and returns it in bytes. It rejects a decimal comma, a small
// fractional number of bytes, and any other size that would be rounded to zero, because zero turns limits off.
func Size(text string) (int64, error) {
	s := Setting(text)
	bytes, err := humanize.ParseBytes(s)
	var advice string
	switch {
	case err != nil || bytes > math.MaxInt64:
	case strings.Contains(s, ",") && !groupedDigits.MatchString(s):
		advice = "; use a point as the decimal separator"
	case fractionalBytes.MatchString(s), bytes == 0 && strings.ContainsAny(s, "123456789"):
		advice = "; use a whole number of bytes or a larger unit"
	default:
		return int64(bytes), nil
	}
	return 0, fmt.Errorf("%q is not a size such as 512MiB or 1.5GB%s", text, advice)
}
