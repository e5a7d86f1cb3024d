package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// A TextTable is text in aligned columns for a terminal.
type TextTable struct {
	Header         []string
	Rows           [][]string
	TruncateColumn int    // the column to shorten if the terminal is too narrow
	Footer         string // optional line below the rows
}

// columnGap separates two columns.
const columnGap = "  "

// Print writes the table, in at most width characters per line if possible. A width of 0 means no limit.
func (t *TextTable) Print(w io.Writer, width int) {
	all := append([][]string{t.Header}, t.Rows...)
	for _, row := range all {
		for i := range row {
			row[i] = strings.Map(SanitizeRune, row[i])
		}
	}
	widths := make([]int, len(t.Header))
	total := -len(columnGap)
	for i := range widths {
		for _, row := range all {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
		total += widths[i] + len(columnGap)
	}
	if width > 0 && total > width {
		widths[t.TruncateColumn] = max(widths[t.TruncateColumn]-(total-width), len(t.Header[t.TruncateColumn]), 8)
	}
	for _, row := range all {
		var line strings.Builder
		for i, cell := range row {
			fmt.Fprintf(&line, "%-*s%s", widths[i], truncateMiddle(cell, widths[i]), columnGap)
		}
		fmt.Fprintln(w, strings.TrimRight(line.String(), " "))
	}
	if t.Footer != "" {
		fmt.Fprintln(w, t.Footer)
	}
}

// SanitizeRune replaces an unprintable rune with U+FFFD, so that text from viewers and origins cannot send control
// sequences to the terminal.
func SanitizeRune(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return utf8.RuneError
}

// truncateMiddle shortens s to width runes. It drops the middle, because the ends of a path matter most.
func truncateMiddle(s string, width int) string {
	runes := []rune(s)
	if len(runes) <= width {
		return s
	}
	end := (width - 1) / 2
	return string(runes[:width-1-end]) + "…" + string(runes[len(runes)-end:])
}

// TerminalWidth returns the number of columns of w, or 0 if w is not a terminal.
func TerminalWidth(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// FormatAge formats d in one unit: 4s, 12m, 3h, 5d.
func FormatAge(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// FormatDuration formats d without trailing zero units: 5m, 2h, 1h30m.
func FormatDuration(d time.Duration) string {
	s := d.String()
	for _, none := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(s, none) {
			s = s[:len(s)-2]
		}
	}
	return s
}

// FormatBytes formats n with three significant digits: 1.25 GB.
func FormatBytes(n float64) string {
	units := []string{"B", "kB", "MB", "GB", "TB", "PB"}
	i := 0
	for ; n >= 999.5 && i < len(units)-1; i++ {
		n /= 1000
	}
	if i == 0 {
		return fmt.Sprintf("%.0f B", n)
	}
	return fmt.Sprintf("%.3g %s", n, units[i])
}
