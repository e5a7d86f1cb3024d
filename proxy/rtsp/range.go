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

// A Span is a part of something stored, in time since its beginning. The zero Span stands for live.
type NPTRange struct{ From, To time.Duration }

// Resumed is where a viewer goes on who names no place: where they have paused, or else the beginning.
const ResumePosition time.Duration = -1

// rounded is how exactly descriptions tell the length: players go to the end as they know it.
const rangeTolerance = time.Millisecond

var errRange = errors.New("the range makes no sense, or is outside")

// String is the span in normal play time (RFC 2326 §3.6).
func (s NPTRange) String() string {
	if s == (NPTRange{}) {
		return "npt=now-"
	}
	return fmt.Sprintf("npt=%s-%s", formatSeconds(s.From), formatSeconds(s.To))
}

func formatSeconds(d time.Duration) string {
	return strconv.FormatFloat(d.Round(time.Microsecond).Seconds(), 'f', -1, 64)
}

// ParseSpan reads what an origin says of something stored: "npt=2.5-60". To is 0 where it names no end.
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

// From is where a PLAY wants something to begin that lasts for a while, or Resumed. Where it is to end does not count: a player who
// has enough says so. Errors are *proxy.Refusal.
func PlayPosition(req *wire.Request, duration time.Duration) (time.Duration, error) {
	header, _, _ := strings.Cut(req.Header.Get("Range"), ";") // behind it stands when to begin
	unit, from, to, _ := wire.SplitRange(strings.ReplaceAll(header, " ", ""))
	if header == "" || unit == "npt" && from == "now" {
		return ResumePosition, nil
	}
	last := from == "" // so many seconds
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

// playTime reads "12.5" and "1:02:12.5".
func parseNPT(s string) (time.Duration, error) {
	var all float64
	for header := range strings.SplitSeq(s, ":") {
		n, err := strconv.ParseFloat(header, 64)
		if all = 60*all + n; err != nil || !(n >= 0 && all < 1e7) {
			return 0, errRange
		}
	}
	return time.Duration(all * float64(time.Second)), nil
}
