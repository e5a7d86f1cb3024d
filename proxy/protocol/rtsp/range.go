package rtsp

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// An NPTRange is an interval of a VOD asset in normal play time. The zero value means live.
type NPTRange struct{ From, To time.Duration }

// Endless is the NPTRange.To of a recording that grows.
const Endless time.Duration = 1 << 62

// clockLayout is the format of absolute time (RFC 2326 §3.7).
const clockLayout = "20060102T150405.999Z"

// ResumePosition is the result of PlayPosition for a PLAY without a position. Playback resumes where it was paused, or
// else starts at the beginning.
const ResumePosition time.Duration = -1

// rangeTolerance is the precision of the duration in the SDP. Players may seek to that rounded end.
const rangeTolerance = time.Millisecond

var errRange = errors.New("range is invalid or out of bounds")

// String formats the range as a Range header (RFC 2326 §3.6).
func (r NPTRange) String() string { return r.format(time.Time{}) }

// format uses absolute time if it is given the time of position 0.
func (r NPTRange) format(zero time.Time) string {
	if r == (NPTRange{}) {
		return "npt=now-"
	}
	unit, format := "npt=", formatSeconds
	if !zero.IsZero() {
		unit, format = "clock=", func(d time.Duration) string { return zero.Add(d).UTC().Format(clockLayout) }
	}
	if r.To == Endless {
		return unit + format(r.From) + "-"
	}
	return unit + format(r.From) + "-" + format(r.To)
}

// ParseClockRange parses a range such as "clock=20260131T201500Z-". to is zero if it has no end. ok is false for other
// ranges, and for a start in 1900, with which GStreamer asks for a live stream.
func ParseClockRange(header string) (from, to time.Time, ok bool) {
	unit, start, end, _ := wire.SplitRange(header)
	from, err := time.Parse(clockLayout, start)
	if err == nil && end != "" {
		to, err = time.Parse(clockLayout, end)
	}
	if unit != "clock" || err != nil || from.Year() <= 1900 {
		return time.Time{}, time.Time{}, false
	}
	return from, to, true
}

func formatSeconds(d time.Duration) string {
	return strconv.FormatFloat(d.Round(time.Microsecond).Seconds(), 'f', -1, 64)
}

// ParseNPTRange parses a range such as "npt=2.5-60". To is 0 if the range has no end.
func ParseNPTRange(header string) (s NPTRange, err error) {
	unit, from, to, is := wire.SplitRange(strings.ReplaceAll(header, " ", ""))
	if unit != "npt" || !is {
		return s, errRange
	}
	if s.From, err = parseNPT(from); err == nil && to != "" {
		s.To, err = parseNPT(to)
	}
	return s, err
}

// PlayPosition returns the position at which a PLAY starts an asset of the given duration, or ResumePosition. It
// ignores the end of the range, because players stop by themselves. Errors are *proxy.Refusal.
func PlayPosition(req *wire.Request, duration time.Duration) (time.Duration, error) {
	header, _, _ := strings.Cut(req.Header.Get("Range"), ";") // drop ";time=…"
	unit, from, to, _ := wire.SplitRange(strings.ReplaceAll(header, " ", ""))
	if header == "" || unit == "npt" && from == "now" {
		return ResumePosition, nil
	}
	last := from == "" // "npt=-20" means the last 20 seconds
	if last {
		from = to
	}
	at, err := parseNPT(from)
	if unit != "npt" || err != nil || at > duration+rangeTolerance && !last {
		return 0, &proxy.Refusal{Reason: proxy.BadRange, Err: errRange}
	}
	if last {
		at = max(0, duration-at)
	}
	return min(at, duration), nil
}

// parseNPT parses a normal play time such as "12.5" or "1:02:12.5".
func parseNPT(s string) (time.Duration, error) {
	var all float64
	for field := range strings.SplitSeq(s, ":") {
		n, err := strconv.ParseFloat(field, 64)
		if all = 60*all + n; err != nil || !(n >= 0 && all < 1e7) {
			return 0, errRange
		}
	}
	return time.Duration(all * float64(time.Second)), nil
}
