// Chart draws the ratios at the top of the manual's performance page from the tables of that page and of
// bench/README.md:
//
//	cd bench && go run ./chart
package main

import (
	"errors"
	"fmt"
	"html"
	"log"
	"math"
	"os"
	"strings"
)

// The paths are relative to the directory bench.
const (
	pagePath   = "../docs/reference/performance.md"
	readmePath = "README.md"
	chartPath  = "../docs/pictures/ratios.svg"
)

func main() {
	err := run()
	if err != nil {
		log.Fatal(err)
	}
}

// readResults returns the text of both pages with results.
func readResults() (string, error) {
	page, err := os.ReadFile(pagePath)
	readme, readmeErr := os.ReadFile(readmePath)
	return string(page) + string(readme), errors.Join(err, readmeErr)
}

func run() error {
	page, err := readResults()
	if err != nil {
		return err
	}
	chart, err := draw(page)
	if err != nil {
		return err
	}
	return os.WriteFile(chartPath, []byte(chart), 0o644)
}

// The layout, in pixels.
const (
	width       = 900
	top         = 62
	rowHeight   = 21
	rivalColumn = 285
	parity      = 640 // position of the ratio 1
	perDoubling = 60
)

// position returns the place of a ratio on the logarithmic axis.
func position(ratio float64) int { return parity + int(math.Round(perDoubling*math.Log2(ratio))) }

// draw returns the chart as SVG. It fails if the page lacks a result.
func draw(page string) (string, error) {
	var b strings.Builder
	text := func(x, y int, anchor, s string) {
		fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(s))
	}
	box := func(x, y, w, h int, color string) {
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n", x, y, w, h, color)
	}
	height := top + rowHeight*len(comparisons) + 10
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13">`+"\n", width, height)
	box(0, 0, width, height, "white")
	text(parity-10, 24, "end", "← mosaik is behind")
	text(parity+10, 24, "start", "mosaik is ahead →")
	for ratio := 0.25; ratio <= 8; ratio *= 2 {
		text(position(ratio), top-12, "middle", fmt.Sprintf("%g×", ratio))
		box(position(ratio), top-5, 1, height-top, "#ddd")
	}
	for i, c := range comparisons {
		ratio, err := c.ratio(page)
		if err != nil {
			return "", fmt.Errorf("%s: %w", c.workload, err)
		}
		x, y := position(ratio), top+i*rowHeight
		text(10, y+12, "start", c.workload)
		text(rivalColumn, y+12, "start", c.competitor)
		if ratio < 1 {
			box(x, y, parity-x, 15, "#d55e00")
			text(x-5, y+12, "end", fmt.Sprintf("%.2f", ratio))
		} else {
			box(parity, y, x-parity, 15, "#0072b2")
			text(x+5, y+12, "start", fmt.Sprintf("%.1f", ratio))
		}
	}
	return b.String() + "</svg>\n", nil
}
