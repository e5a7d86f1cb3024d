package passthrough

import (
	"strconv"
	"strings"

	"weir/proxy/format/wire"
)

// mapRTPInfo rewrites the URLs in an RTP-Info header (RFC 2326 §12.33) and preserves everything else. URLs may contain
// commas and semicolons, so each extends to the next known parameter.
func mapRTPInfo(value string, u *urlMapper) string {
	var b strings.Builder
	for value != "" {
		name, from, _ := wire.NextRTPInfoParam(value)
		b.WriteString(value[:from])
		value = value[from:]
		if !strings.EqualFold(name, "url=") {
			continue
		}
		_, _, end := wire.NextRTPInfoParam(value)
		s := strings.TrimRight(value[:end], " \t")
		b.WriteString(mapQuoted(s, u))
		value = value[len(s):]
	}
	return b.String()
}

// mapQuoted rewrites a URL for the viewer. The URL may be quoted, as in RFC 7826.
func mapQuoted(s string, u *urlMapper) string {
	if len(s) > 1 && s[0] == '"' {
		if i := strings.IndexByte(s[1:], '"'); i >= 0 {
			return `"` + u.toViewer(s[1:i+1]) + s[i+1:]
		}
	}
	return u.toViewer(s)
}

// parseRTPInfo parses an RTP-Info header. It keeps at most maxTracks+1 entries, enough to show that there are too many.
func parseRTPInfo(value string) []wire.RTPInfo {
	all := wire.ParseRTPInfo(value)
	return all[:min(len(all), maxTracks+1)]
}

// isSameTrack reports whether the SETUP URL url refers to name, an absolute or relative URL from an SDP control
// attribute or RTP-Info.
func isSameTrack(url, name string) bool {
	_, _, rest, absolute := splitURL(name)
	if !absolute {
		name = strings.Trim(name, "/")
		return name != "" && (strings.HasSuffix(url, "/"+name) || strings.HasSuffix(url, "?"+name))
	}
	_, _, requested, _ := splitURL(url)
	return strings.TrimSuffix(requested, "/") == strings.TrimSuffix(rest, "/")
}

// formatRTPInfo formats entries as an RTP-Info header value.
func formatRTPInfo(all []wire.RTPInfo) string {
	var b strings.Builder
	for i, f := range all {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString("url=" + f.URL)
		if f.HasSeq {
			b.WriteString(";seq=" + strconv.Itoa(int(f.Seq)))
		}
		if f.HasTimestamp {
			b.WriteString(";rtptime=" + strconv.FormatUint(uint64(f.Timestamp), 10))
		}
	}
	return b.String()
}
