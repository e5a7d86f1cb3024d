// Package manifest writes HLS playlists (RFC 8216, and rfc8216bis for low latency) and DASH MPDs (ISO/IEC 23009-1),
// for live streams, ladders, VOD and time-shift. Callers supply tracks, segment times, and all URIs. The package
// derives the rest: codecs, color, names, roles, audio groups, Periods and AdaptationSets.
//
// It appends to a buffer instead of using a library, because a live playlist is written again for every part.
package manifest

import "time"

// The media types of playlists and MPDs.
const (
	PlaylistType = "application/vnd.apple.mpegurl"
	MPDType      = "application/dash+xml"
)

// A Splice is an SCTE-35 command.
type Splice struct {
	ID       uint32 // unique in the stream
	Time     time.Time
	Duration time.Duration // as planned; 0 if unknown
	Section  []byte
	IsOut    bool    // it starts a break
	IsIn     bool    // it ends one
	Out      *Splice // the start of that, if it is known
}

func appendDate(b []byte, t time.Time) []byte {
	return t.UTC().AppendFormat(b, "2006-01-02T15:04:05.000Z")
}
