package icy

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"weir/proxy/format/sdp"
)

// stationAttribute is the SDP attribute that holds a station's response headers as a URL query. In the SDP they also
// reach the edges that pull the stream from this one.
const stationAttribute = "x-icy"

// maxStationBytes bounds the encoded headers. Those that do not fit are dropped.
const maxStationBytes = 4 << 10

// isStationHeader reports whether a lower-case header name describes the station rather than one connection.
func isStationHeader(name string) bool {
	return (strings.HasPrefix(name, "icy-") || name == "ice-audio-info") && !strings.HasPrefix(name, "icy-meta") &&
		strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// encodeStation returns the value of stationAttribute for a response. Early Icecast servers write Ice- for Icy-.
func encodeStation(h http.Header) string {
	var fields []string
	size := 0
	for _, key := range slices.Sorted(maps.Keys(h)) {
		name := strings.ToLower(key)
		if rest, ok := strings.CutPrefix(name, "ice-"); ok && rest != "audio-info" && h.Get("Icy-"+rest) == "" {
			name = "icy-" + rest
		}
		field := name + "=" + url.QueryEscape(oneLine(h.Get(key)))
		if isStationHeader(name) && size+len(field) < maxStationBytes {
			fields, size = append(fields, field), size+len(field)+1
		}
	}
	return strings.Join(fields, "&")
}

// StationHeaders returns the headers with which the source of a stream has described itself, such as icy-genre, by
// their lower-case names. The map is empty for other sources than Icecast and SHOUTcast.
func StationHeaders(desc *sdp.Session) map[string]string {
	headers, encoded := map[string]string{}, desc.Attribute(stationAttribute)
	fields, _ := url.ParseQuery(encoded[:min(len(encoded), maxStationBytes)]) // it returns the valid fields
	for name := range fields {
		if value := oneLine(fields.Get(name)); value != "" && isStationHeader(name) {
			headers[name] = value
		}
	}
	return headers
}

// oneLine converts a header value to UTF-8 without control characters.
func oneLine(value string) string {
	return strings.Join(strings.FieldsFunc(decodeText([]byte(value)), func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r)
	}), " ")
}
