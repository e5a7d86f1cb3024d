// Package subtitle reads SRT, WebVTT and ASS, and writes subtitle segments: WebVTT for HLS, and wvtt in MP4 for DASH.
//
// It does not use go-astisub, which gives up a file at its first damaged cue, and takes any < for the start of a tag.
package subtitle

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy/sys/textfile"
	"weir/splitter/internal/media"
)

// Limits of a file. A movie has about 100 KB in 1,500 cues.
const (
	MaxFileSize = 8 << 20
	MaxCues     = 100_000
	MaxCueSize  = 4 << 10
)

// A File is a parsed subtitle file.
type File struct {
	Cues   []media.Cue   // sorted by their start
	Map    *TimestampMap // nil if it has none
	Damage error         // why the first damaged cue was left out, or nil
}

// A TimestampMap is an X-TIMESTAMP-MAP (RFC 8216 §3.5): the cue time Local corresponds to the 90 kHz timestamp PTS.
type TimestampMap struct {
	Local time.Duration
	PTS   int64
}

// A format is the syntax of a file.
type format struct {
	cueLine *regexp.Regexp // starts a cue
	// parseCue parses such a line, and the text from its end to the next one.
	parseCue func(line, body string) (media.Cue, error)
}

var (
	timingLine = regexp.MustCompile(`(?m)^[ \t]*\d+:.*-->.*$`)

	srtFormat    = &format{timingLine, parseSRTCue}
	webVTTFormat = &format{timingLine, parseWebVTTCue}
	assFormat    = &format{regexp.MustCompile(`(?m)^Dialogue:.*$`), parseASSCue}

	errNoCues = errors.New("it has no SRT, WebVTT or ASS cues")
)

// Check returns the error of Parse for a file that is too large or has none of its formats. It reads only the start.
func Check(data []byte) error {
	_, err := formatOf(data)
	return err
}

func formatOf(data []byte) (*format, error) {
	const headSize = 16 << 10
	switch head := string(textfile.Clean(data[:min(len(data), headSize)])); {
	case len(data) > MaxFileSize:
		return nil, fmt.Errorf("it is larger than %d MiB", MaxFileSize>>20)
	case strings.HasPrefix(strings.TrimSpace(head), "WEBVTT"):
		return webVTTFormat, nil
	case timingLine.MatchString(head):
		return srtFormat, nil
	case strings.Contains(head, "[Script Info]"), strings.Contains(head, "[Events]"):
		return assFormat, nil
	}
	return nil, cmp.Or(textfile.CheckEncoding(data), errNoCues)
}

// Parse parses SRT, WebVTT, ASS or SSA in UTF-8 or UTF-16. It leaves out damaged cues. WebVTT may have no cues.
func Parse(data []byte) (f File, err error) {
	syntax, err := formatOf(data)
	if err != nil {
		return f, err
	}
	text := strings.TrimRight(string(textfile.Clean(data)), "\n") // so that nextNumber spares the last cue
	timings := syntax.cueLine.FindAllStringIndex(text, MaxCues+1)
	if len(timings) > MaxCues {
		return f, fmt.Errorf("it has more than %d cues", MaxCues)
	}
	timings = append(timings, []int{len(text)})
	f.Map, err = parseMap(text[:timings[0][0]])
	if err != nil {
		return f, err
	}
	for i, at := range timings[:len(timings)-1] {
		c, err := syntax.parseCue(text[at[0]:at[1]], text[at[1]:timings[i+1][0]])
		if err != nil && f.Damage == nil {
			f.Damage = fmt.Errorf("the cue in line %d %w", 1+strings.Count(text[:at[0]], "\n"), err)
		}
		if err == nil && c.Text != "" {
			f.Cues = append(f.Cues, c)
		}
	}
	if len(f.Cues) == 0 && syntax != webVTTFormat {
		return f, cmp.Or(f.Damage, errNoCues)
	}
	slices.SortStableFunc(f.Cues, func(a, b media.Cue) int { return cmp.Compare(a.Start, b.Start) })
	return f, nil
}

var (
	mapLine  = regexp.MustCompile(`(?m)^X-TIMESTAMP-MAP.{0,100}`)
	mapField = regexp.MustCompile(`(LOCAL|MPEGTS) *:([^,]*)`)
)

func parseMap(header string) (*TimestampMap, error) {
	line := mapLine.FindString(header)
	if line == "" {
		return nil, nil
	}
	fields := map[string]string{}
	for _, m := range mapField.FindAllStringSubmatch(strings.ToUpper(line), -1) {
		fields[m[1]] = strings.TrimSpace(m[2])
	}
	local, ok := parseTime(cmp.Or(fields["LOCAL"], "0:0"))
	pts, err := strconv.ParseInt(cmp.Or(fields["MPEGTS"], "0"), 10, 64)
	if len(fields) == 0 || !ok || err != nil {
		return nil, errors.New("its X-TIMESTAMP-MAP is invalid")
	}
	return &TimestampMap{local, pts & ptsMask}, nil
}

var clockTime = regexp.MustCompile(`^(?:(\d+):)?(\d+):(\d+)(?:[.,:](\d*))?$`)

// parseTime parses a time of any format, with optional hours and an optional fraction.
func parseTime(s string) (at time.Duration, ok bool) {
	m := clockTime.FindStringSubmatch(strings.Join(strings.Fields(s), ""))
	if m == nil {
		return 0, false
	}
	at, err := time.ParseDuration(fmt.Sprintf("0%sh%sm%s.%ss", m[1], m[2], m[3], m[4]))
	return at, err == nil
}

// newCue returns a cue with only its times. size is that of its source.
func newCue(start, end string, size int) (c media.Cue, err error) {
	from, hasStart := parseTime(start)
	to, hasEnd := parseTime(end)
	switch {
	case !hasStart || !hasEnd:
		return c, errors.New("has an invalid time")
	case to < from:
		return c, errors.New("ends before it starts")
	case size > MaxCueSize:
		return c, fmt.Errorf("is longer than %d bytes", MaxCueSize)
	}
	return media.Cue{Start: from, End: to}, nil
}

// parseTiming returns the cue of a timing line, with body as its text.
func parseTiming(line, body string) (c media.Cue, err error) {
	start, rest, _ := strings.Cut(line, "-->")
	fields := strings.Fields(strings.ReplaceAll(rest, "-->", " "))
	if len(fields) == 0 {
		return c, errors.New("has no end time")
	}
	c, err = newCue(start, fields[0], len(line)+len(body))
	c.Settings, c.Text = strings.Join(fields[1:], " "), strings.TrimSpace(body)
	return c, err
}

func parseWebVTTCue(line, body string) (media.Cue, error) {
	body, _, _ = strings.Cut(body, "\n\n")
	return parseTiming(line, body)
}

// nextNumber matches the number of the next cue, also with doubled line ends.
var nextNumber = regexp.MustCompile(`\n[ \t]*\d+[ \t]*\n$|\n\n[ \t]*\d+\s*\n$`)

func parseSRTCue(line, body string) (media.Cue, error) {
	c, err := parseTiming(line, nextNumber.ReplaceAllString(body, ""))
	c.Settings, c.Text = FromSRT(c.Text)
	return c, err
}

// parseASSCue parses an event with the standard ten fields.
func parseASSCue(line, _ string) (c media.Cue, err error) {
	const start, end, text = 1, 2, 9
	fields := strings.SplitN(line, ",", text+1)
	if len(fields) <= text {
		return c, errors.New("has too few fields")
	}
	c, err = newCue(fields[start], fields[end], 0) // a drawing may be long, and FromASS drops it
	c.Settings, c.Text = FromASS(fields[text])
	return c, err
}
