package passthrough

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"weir/proxy/format/wire"
)

// A playRange is an RTSP Range value (RFC 2326 §12.29) with an explicit start.
type playRange struct {
	clock bool          // absolute time rather than normal play time (NPT)
	start time.Duration // NPT offset, or time since the Unix epoch
	end   string        // verbatim; empty for an open range
}

// clockLayout is the format of absolute time (RFC 2326 §3.7). Parsing also accepts fractional seconds.
const clockLayout = "20060102T150405Z"

// parsePlayRange parses values such as "npt=2.5-7" and "clock=20261108T143720.25Z-". ok is false for other units and
// for ranges without a numeric start, such as "npt=now-" and "npt=-5".
func parsePlayRange(value string) (s playRange, ok bool) {
	value, _, _ = strings.Cut(value, ";") // drop the time= parameter
	unit, from, end, isRange := wire.SplitRange(value)
	if !isRange || len(value) > 200 {
		return playRange{}, false
	}
	s.end = end
	switch strings.ToLower(unit) {
	case "npt":
		s.start, ok = parseNPT(from)
	case "clock":
		t, err := time.Parse(clockLayout, from)
		s.clock, s.start, ok = true, time.Duration(t.UnixNano()), err == nil && t.Year() > 1900 && t.Year() < 2200
	}
	if !ok || strings.ContainsFunc(s.end, func(r rune) bool { return r <= ' ' || r > '~' || r == ',' }) {
		return playRange{}, false
	}
	return s, true
}

// parseNPT parses normal play time in the forms "12.5" and "1:02:03.5" (RFC 2326 §3.6).
func parseNPT(s string) (time.Duration, bool) {
	total := 0.0
	parts := strings.Split(s, ":")
	if len(parts) != 1 && len(parts) != 3 {
		return 0, false
	}
	for i, p := range parts {
		n, err := strconv.ParseFloat(p, 64)
		if err != nil || strings.Trim(p, "0123456789.") != "" || i > 0 && n >= 60 {
			return 0, false
		}
		total = total*60 + n
	}
	if total > 1e8 { // about three years
		return 0, false
	}
	return time.Duration(math.Round(total * float64(time.Second))), true
}

// String formats the range as the value of a Range header.
func (r playRange) String() string {
	if r.clock {
		return "clock=" + time.Unix(0, int64(r.start)).UTC().Format("20060102T150405.000Z") + "-" + r.end
	}
	return fmt.Sprintf("npt=%.3f-%s", r.start.Seconds(), r.end)
}

// isNearEnd reports whether at is within endMargin of the end of the range.
func (r playRange) isNearEnd(at time.Duration) bool {
	end, ok := parsePlayRange(r.unit() + "=" + r.end + "-")
	return ok && at >= end.start-endMargin
}

// endMargin is how close to its end a stream counts as finished. Positions are accurate only to a few frames, and the
// last frames are not worth a failover.
const endMargin = time.Second

func (r playRange) unit() string {
	if r.clock {
		return "clock"
	}
	return "npt"
}

// isLiveRange reports whether a Range value is what players send for live streams: empty, or open-ended from "now" or
// 0.
func isLiveRange(value string) bool {
	if value == "" {
		return true
	}
	unit, from, _ := strings.Cut(strings.TrimSpace(value), "=")
	from, end, ok := strings.Cut(from, "-")
	if !ok || !strings.EqualFold(unit, "npt") || strings.TrimSpace(end) != "" {
		return false
	}
	from = strings.TrimSpace(from)
	at, num := parseNPT(from)
	return from == "now" || from == "" || num && at == 0
}

// lastPlayRequest records the viewer's last PLAY request. session.mu guards it.
type lastPlayRequest struct {
	target      string        // request URL, verbatim
	request     *wire.Request // nil if there was none or it was too large to save
	perTrack    bool          // the viewer sends a separate PLAY for each track
	resumeRange string        // Range for the next PLAY without one, after a failover while paused
}

// A playhead tracks a session's playback position in a seekable stream. Only the upstream goroutine may use it.
type playhead struct {
	known    bool
	from     playRange // position from which the tracks' RTP ticks are counted
	queued   bool      // the last PLAY may be queued behind an earlier one
	badScale bool      // the Scale header is invalid
	scale    float64   // playback speed (RFC 2326 §12.34); 0 means 1
}

// update sets the playback start position and speed (Scale) after a PLAY. It takes the position from the response's
// Range header, or else from the request's. If neither has one, playback continues from the current position, at.
func (p *playhead) update(req *wire.Request, res *wire.Response, at playRange, playing bool) {
	requested, hasRequested := parsePlayRange(req.Header.Get("Range"))
	announced, hasAnnounced := parsePlayRange(res.Header.Get("Range"))
	p.queued = playing && req.Header.Get("Range") != ""
	p.scale, p.badScale = parseScale(cmp.Or(res.Header.Get("Scale"), req.Header.Get("Scale")))
	switch {
	case hasAnnounced:
		if announced.end == "" && hasRequested && requested.clock == announced.clock {
			announced.end = requested.end
		}
		p.from = announced
	case hasRequested:
		p.from = requested
	case p.known:
		p.from = at
	}
	p.known = true
}

// setDefaultEnd takes the end of the stream from the SDP's range if no PLAY response has provided one.
func (p *playhead) setDefaultEnd(length string) {
	if all, ok := parsePlayRange(length); ok && p.from.end == "" && p.from.clock == all.clock {
		p.from.end = all.end
	}
}

// parseScale parses a Scale header, which defaults to 1. A negative scale means reverse playback.
func parseScale(v string) (scale float64, invalid bool) {
	if v = strings.TrimSpace(v); v == "" {
		return 1, false
	}
	scale, err := strconv.ParseFloat(v, 64)
	return scale, err != nil || scale == 0 || !(math.Abs(scale) <= 256)
}

// positionAfter returns the position after playing for the given time from p.from.
func (p *playhead) positionAfter(played time.Duration) playRange {
	at, scale := p.from, cmp.Or(p.scale, 1)
	at.start = max(0, at.start+time.Duration(float64(played)*scale))
	return at
}

// isNearEnd reports whether at is close to the end of the stream, or to its start in reverse playback.
func (p *playhead) isNearEnd(at time.Duration) bool {
	if p.scale < 0 {
		return !p.from.clock && at <= endMargin
	}
	return p.from.isNearEnd(at)
}
