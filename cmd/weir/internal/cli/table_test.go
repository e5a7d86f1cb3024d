package cli

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// A table fits the terminal, keeps both ends of a long path, and passes no escape sequence through.
func TestTableFitsWidthAndIsSanitized(t *testing.T) {
	l := &TextTable{Header: []string{"ID", "PATH", "SENT"}, TruncateColumn: 1, Footer: "2 viewers",
		Rows: [][]string{
			{"a1", "/vod/" + strings.Repeat("é", 100) + "/last.mp4", FormatBytes(1.25e9)},
			{"a2", "/x\x1b[2J", FormatBytes(999)},
		}}
	var out strings.Builder
	l.Print(&out, 40)
	lines := strings.Split(out.String(), "\n")
	for _, line := range lines {
		if n := utf8.RuneCountInString(line); n > 40 {
			t.Errorf("%d characters: %q", n, line)
		}
	}
	if !strings.HasPrefix(lines[1], "a1  /vod/é") || !strings.HasSuffix(lines[1], "/last.mp4  1.25 GB") ||
		strings.Contains(out.String(), "\x1b") {
		t.Errorf("%q", out.String())
	}
}

func TestFormatAgeDurationAndBytes(t *testing.T) {
	f := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f(FormatAge(59*time.Second), "59s")
	f(FormatAge(47*time.Hour), "47h")
	f(FormatAge(72*time.Hour), "3d")
	f(FormatDuration(30*time.Second), "30s")
	f(FormatDuration(10*time.Minute), "10m")
	f(FormatDuration(2*time.Hour), "2h")
	f(FormatDuration(90*time.Minute), "1h30m")
	f(FormatDuration(time.Hour+time.Second), "1h0m1s")
	f(FormatBytes(0), "0 B")
	f(FormatBytes(999.6e3), "1 MB")
	f(FormatBytes(12_345), "12.3 kB")
}
