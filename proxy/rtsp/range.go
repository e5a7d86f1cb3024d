package rtsp

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/wire"
)

// An NPTRange is an interval of a VOD asset in normal play time. The zero value means live.
type NPTRange struct{ From, To time.Duration }

// ResumePosition is the result of PlayPosition for a PLAY without a position. Playback resumes where it was paused, or
// else starts at the beginning.
const ResumePosition time.Duration = -1

// rangeTolerance is the precision of the duration in the SDP. Players may seek to that rounded end.
const rangeTolerance = time.Millisecond

var errRange = errors.New("range is invalid or out of bounds")

// String formats the range as a Range header (RFC 2326 §3.6).
func (r NPTRange) String() string {
	if r == (NPTRange{}) {
		return "npt=now-"
	}
	return fmt.Sprintf("npt=%s-%s", formatSeconds(r.From), formatSeconds(r.To))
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
