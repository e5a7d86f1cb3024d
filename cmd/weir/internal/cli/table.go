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

// A listing is what a command prints for people.
type Table struct {
	Header         []string
	Rows           [][]string
	TruncateColumn int    // the column that is cut if the terminal is too narrow
	Footer         string // a line for what is not in the rows; may be empty
}

// columnGap stands between two columns.
const columnGap = "  "

// print writes a table that is at most width characters wide, if that can be; 0 is any width.
func (t *Table) Print(w io.Writer, width int) {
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

// VisibleRune keeps what viewers and origins say from writing on the terminal as it likes.
func SanitizeRune(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return utf8.RuneError
}

// cut shortens a text in its middle: of a path both ends say most.
func truncateMiddle(s string, width int) string {
	runes := []rune(s)
	if len(runes) <= width {
		return s
	}
	end := (width - 1) / 2
	return string(runes[:width-1-end]) + "…" + string(runes[len(runes)-end:])
}

// widthOf is how many characters fit into a line; 0 for what is no terminal.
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

// ago is a time for people: 4s, 12m, 3h, 5d.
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

// short is a length of time for people: 5m, 2h, 1h30m, where a Duration has 5m0s.
func FormatDuration(d time.Duration) string {
	s := d.String()
	for _, none := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(s, none) {
			s = s[:len(s)-2]
		}
	}
	return s
}

// size is a number of bytes for people, with three digits: 1.25 GB.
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
